// SPDX-License-Identifier: Apache-2.0

import ControlTypes
import Forwarding
import HostNetwork
import Inet

/// Sockets of the kernel's VXLAN at the host's own UDP ports (docs/internals/dataplane.md).
///
/// Only for a port that has one does GRO join packets by the stream in them, and only such a port
/// is announced to NICs, of which some offload no other. The engine's sockets cannot have the port
/// meanwhile. What they would have got comes out of a device in the namespace of the `DecapDevice`,
/// from where the only way leads to a worker.
struct TunnelSockets {
  /// Bytes of the longest frame that a program of tc can give its outer headers back.
  static let frameLengthMax: Int = 15_000
  /// Seconds until a port is tried again.
  private static let pauseSeconds: Int = 60

  /// Where the engine's sockets are bound; nil while it has none.
  var address: UnderlayAddress?

  private let engine: any PuntPathEngine
  /// By UDP port.
  private var devices: [UInt16: InterfaceIndex] = [:]
  /// Ports that the engine has ceded.
  private var ceded: Set<UInt16> = []
  private var refusals: [UInt16: (reason: String, seconds: Int)] = [:]
  /// Why a port could not be given back.
  private var failures: [UInt16: String] = [:]

  init(_ engine: any PuntPathEngine) { self.engine = engine }

  /// Why a port has none; nil if all have.
  var problem: String? {
    refusals.min { $0.key < $1.key }.map {
      "without GRO and tunnel offloads for UDP port \($0.key): \($0.value.reason)"
    }
  }

  /// A sentence for each port that the engine's sockets could not take back.
  var problems: [String] {
    failures.sorted { $0.key < $1.key }.map {
      "UDP port \($0.key) may receive nothing through the host's stack because its tunnel socket "
        + "cannot be released; retrying every second: \($0.value)"
    }
  }

  /// Opens those that are missing at these ports, beside earlier ones; due each second.
  mutating func open(at ports: Set<UInt16>, behind decapDevice: DecapDevice) {
    refusals = refusals.filter { $0.value.seconds > 1 }.mapValues { ($0.reason, $0.seconds - 1) }
    guard let address else { return }
    for port in ports where devices[port] == nil && refusals[port] == nil {
      do {
        guard address.isAny else {
          throw EngineFailure("mesh.listen specifies one address, but a tunnel socket binds to all")
        }
        let device: InterfaceIndex = try decapDevice.makeTunnel(at: port)
        devices[port] = device
        ceded.insert(port)
        guard try engine.cedeUDPPort(port, port: .sockets) else {
          throw EngineFailure("in use by another process")
        }
        try decapDevice.setTunnel(device, isUp: true)
        failures[port] = nil
      } catch {
        close(port, behind: decapDevice)
        refusals[port] = ("\(error)", Self.pauseSeconds)
      }
    }
    reclaim()
  }

  /// Gives a port back to the engine's sockets.
  mutating func close(_ port: UInt16, behind decapDevice: DecapDevice?) {
    refusals[port] = nil
    do {
      if let device = devices[port] { try decapDevice?.removeTunnel(device) }
      devices[port] = nil
    } catch {
      failures[port] = "\(error)"
    }
    reclaim()
  }

  /// Gives all of them back; due each second while none is wanted.
  mutating func closeAll(behind decapDevice: DecapDevice?) {
    for port in Array(devices.keys) { close(port, behind: decapDevice) }
    refusals = [:]
    reclaim()
  }

  /// Frees all ports for whoever comes after this process, in less time than `closeAll` takes.
  mutating func abandon(behind decapDevice: DecapDevice?) {
    for device in devices.values { try? decapDevice?.setTunnel(device, isUp: false) }
    (address, devices, ceded) = (nil, [:], [])
  }

  /// A port that somebody took in between is tried again by the next call.
  private mutating func reclaim() {
    for port in ceded where devices[port] == nil {
      do {
        try engine.reclaimUDPPort(port, port: .sockets)
        ceded.remove(port)
        failures[port] = nil
      } catch {
        failures[port] = "\(error)"
      }
    }
  }
}
