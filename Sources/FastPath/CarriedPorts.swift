// SPDX-License-Identifier: Apache-2.0

import CPrograms
import Forwarding
import HostNetwork

/// The ports that have a detour, and what the kernel has carried for them.
struct CarriedPorts {
  private struct Port {
    let request: PortRequest
    let detour: Detour
    /// What earlier ports of its number had counted.
    let before: Counts
    var isCarried: Bool = true

    var interface: Int32 { Int32(request.interfaceIndex) }
    var interfaces: [UInt32] { [request.interfaceIndex, UInt32(detour.near.index.rawValue)] }
  }

  /// The kernel's counters of a port's number.
  private struct Counts {
    var counters: [PortCounter: UInt64] = [:]
    var missed: UInt64 = 0

    init(of port: PortIndex, _ programs: TrafficPrograms) {
      for one in programs.counts(of: UInt32(port.number)) {
        counters[.receivedFrames, default: 0] += one.received_frames
        counters[.receivedBytes, default: 0] += one.received_bytes
        counters[.sentFrames, default: 0] += one.sent_frames
        counters[.sentBytes, default: 0] += one.sent_bytes
        missed += one.missed
      }
    }
  }

  private let programs: TrafficPrograms
  private var ports: [PortIndex: Port] = [:]
  /// All that were ever open.
  private var used: Set<PortIndex> = []
  /// Seconds until detours are deleted that no port has; nil if there are none.
  private var secondsToRemoval: Int? = CarriedPorts.idleSeconds

  /// A detour that is there saves the next container the time to make one.
  private static let idleSeconds: Int = 3
  private static let removalsPerSecond: Int = 8

  init(_ programs: TrafficPrograms) { self.programs = programs }

  /// Has a port's frames judged; the engine serves its detour already.
  mutating func open(_ request: PortRequest, _ detour: Detour) throws(HostNetworkError) {
    let port = Port(request: request, detour: detour, before: Counts(of: request.port, programs))
    ports[request.port] = port
    used.insert(request.port)
    setCarried(true, port: request.port)
    for interface in port.interfaces {
      programs.interfaces[interface] = UInt32(request.port.number)
    }
    try programs.attach(
      request.kind == .underlay ? .outer : .station, to: port.interface, named: request.interface)
  }

  /// From now on a station's frames are dropped, and the underlay's are the host's; returns whether
  /// the port had a detour.
  mutating func close(_ index: PortIndex) -> Bool {
    secondsToRemoval = secondsToRemoval ?? Self.idleSeconds
    guard let port = ports.removeValue(forKey: index) else { return false }
    if port.request.kind == .underlay { TrafficPrograms.detach(from: port.interface) }
    for interface in port.interfaces { programs.interfaces[interface] = nil }
    programs.ports[UInt32(index.number)] = cprograms_port()
    return true
  }

  /// Closes all of them; returns which.
  mutating func closeAll() -> [PortIndex] { Array(ports.keys).filter { close($0) } }

  /// Lets the kernel carry a port's frames, or has all of them pass the engine.
  mutating func setCarried(_ isCarried: Bool, port index: PortIndex) {
    guard let port = ports[index] else { return }
    ports[index]?.isCarried = isCarried
    programs.ports[UInt32(index.number)] = cprograms_port(
      interface: port.interfaces[0], detour: port.interfaces[1],
      length_max: isCarried ? UInt32(port.request.frameLengthMax) : 0)
  }

  /// Due each second.
  mutating func removeIdleDetours() {
    guard let seconds = secondsToRemoval else { return }
    let isLeft =
      seconds > 0 || Detour.remove(except: Set(ports.keys), atMost: Self.removalsPerSecond)
    secondsToRemoval = isLeft ? max(seconds - 1, 0) : nil
  }

  /// Whether the kernel carries frames of a port.
  func isCarried(_ port: PortIndex) -> Bool { ports[port]?.isCarried == true }

  /// Frames that the kernel has carried.
  var carriedCount: UInt64 {
    used.reduce(0) { $0 + Counts(of: $1, programs).counters[.receivedFrames, default: 0] }
  }

  /// What the engine says of a detour, as the status of the port's own interface.
  func status(_ ofDetour: PortStatus, of index: PortIndex) -> PortStatus {
    guard let port = ports[index] else { return ofDetour }
    var status = ofDetour
    let now = Counts(of: index, programs)
    for (counter, value) in now.counters {
      status.counters[counter.rawValue] += value - port.before.counters[counter, default: 0]
    }
    status.kernelDrops.missed += now.missed - min(port.before.missed, now.missed)
    status.reason = "\(port.isCarried ? "fast path, the rest" : "all") by \(port.detour.far.name)"
    // The interface has no XDP program, and its queues are of no concern. A number that it does not
    // have has the control plane open the port again.
    let isIntact =
      TrafficPrograms.isAttached(to: port.interface)
      && port.detour.isIntact(program: ofDetour.programIdentifier)
    status.programIdentifier = isIntact ? 0 : ofDetour.programIdentifier
    status.transmitQueueCount = nil
    return status
  }
}
