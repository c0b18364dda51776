// SPDX-License-Identifier: Apache-2.0

import Components
import Forwarding
import HostNetwork
import Inet

/// Kernel VXLAN sockets on Weft's UDP ports (docs/internals/dataplane.md).
///
/// GRO coalesces by inner flow only on ports with a tunnel socket, and only those ports are
/// announced to NICs for tunnel offloads. The engine's sockets must release the port meanwhile.
/// Packets that they would have received emerge in the `DecapDevice` namespace and are punted to a
/// worker.
struct VXLANOffloadSockets {
  /// The longest frame, in bytes, whose outer headers a tc program can restore.
  static let frameLengthMax: Int = 15_000
  /// The retry interval for a failed port.
  private static let pauseSeconds: Int = 60

  /// The bind address of the engine's sockets, or nil while they are closed.
  var address: UnderlayAddress?

  private let engine: any PuntPathEngine
  /// The VXLAN device of each UDP port.
  private var devices: [UInt16: InterfaceIndex] = [:]
  /// The UDP ports that the engine has released.
  private var releasedPorts: Set<UInt16> = []
  /// For each UDP port that could not be opened, the error and the seconds until a retry.
  private var refusals: [UInt16: (reason: String, seconds: Int)] = [:]
  /// Errors from returning ports to the engine.
  private var failures: [UInt16: String] = [:]

  init(_ engine: any PuntPathEngine) { self.engine = engine }

  /// Why a tunnel socket could not be opened, if any failed.
  var problem: String? {
    refusals.min { $0.key < $1.key }.map {
      "without GRO and tunnel offloads for UDP port \($0.key): \($0.value.reason)"
    }
  }

  /// A status message for each port that the engine could not rebind.
  var problems: [String] {
    failures.sorted { $0.key < $1.key }.map {
      "UDP port \($0.key) may receive nothing through the host's stack because its tunnel socket "
        + "cannot be released; retrying every second: \($0.value)"
    }
  }

  /// Opens any missing tunnel sockets on these ports. Must be called every second.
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
        releasedPorts.insert(port)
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

  /// Closes a tunnel socket and returns its port to the engine.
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

  /// Returns all ports to the engine. Called every second while tunnel sockets are not wanted.
  mutating func closeAll(behind decapDevice: DecapDevice?) {
    for port in Array(devices.keys) { close(port, behind: decapDevice) }
    refusals = [:]
    reclaim()
  }

  /// Frees all ports for the next daemon. Faster than `closeAll`.
  mutating func abandon(behind decapDevice: DecapDevice?) {
    for device in devices.values { try? decapDevice?.setTunnel(device, isUp: false) }
    (address, devices, releasedPorts) = (nil, [:], [])
  }

  /// Rebinds the engine's sockets. A port taken by another process is retried on the next call.
  private mutating func reclaim() {
    for port in releasedPorts where devices[port] == nil {
      do {
        try engine.reclaimUDPPort(port, port: .sockets)
        releasedPorts.remove(port)
        failures[port] = nil
      } catch {
        failures[port] = "\(error)"
      }
    }
  }
}
