// SPDX-License-Identifier: Apache-2.0

import CPrograms
import ControlTypes
import Forwarding
import HostNetwork

/// The ports that have a tc program, and what the kernel has carried for them.
struct FastPathPorts {
  private struct Port {
    let request: PortRequest
    /// What earlier ports of its number had counted.
    let before: Counts
    var isCarried: Bool = true
    /// Whether its interface had no place for filters before.
    var hasOwnHook: Bool = false
    /// Whether a predecessor's filter could not be replaced.
    var hasForeignFilter: Bool = false
    /// Whether it is an underlay that is a bridge.
    var isBridge: Bool = false
    /// What its share of the punt path had refused at the last look.
    var refusedCount: UInt64
    /// Looks for which it still counts as having used that share up.
    var floodingLooks: Int = 0

    var interface: Int32 { Int32(request.interfaceIndex) }
  }

  /// The kernel's counters of a port's number.
  private struct Counts {
    var counters: [PortCounter: UInt64] = [:]
    var missed: UInt64 = 0

    init(of port: PortIndex, _ programs: TCPrograms) {
      for one in programs.counts(of: UInt32(port.number)) {
        counters[.receivedFrames, default: 0] += one.received_frames
        counters[.receivedBytes, default: 0] += one.received_bytes
        counters[.sentFrames, default: 0] += one.sent_frames
        counters[.sentBytes, default: 0] += one.sent_bytes
        missed += one.missed
      }
    }
  }

  private let programs: TCPrograms
  private var ports: [PortIndex: Port] = [:]
  /// All that were ever open.
  private var used: Set<PortIndex> = []

  /// Nil once its filters are replaced.
  private var predecessor: InheritedMaps?
  /// Open ports that have a predecessor's filter yet, which knows them by the same number.
  private(set) var inherited: Set<PortIndex> = []
  /// Those that had.
  private(set) var replaced: Set<PortIndex> = []

  /// Whether a hook that the predecessor has made is ours to remove.
  ///
  /// Not after a crash: the kernel stops an interface's queues for a moment to remove a hook, and
  /// again to make one, which a daemon that keeps failing is not to cost the host.
  private let inheritsHooks: Bool

  init(_ programs: TCPrograms, after predecessor: FastPath.PreviousPrograms? = nil) {
    self.programs = programs
    self.predecessor = predecessor?.maps
    inheritsHooks = predecessor?.hasWorkers == true
  }

  /// Has a port's frames judged; the engine serves it already.
  mutating func open(_ request: PortRequest) throws(HostNetworkError) {
    // A test's sender has sockets in the container's namespace, which would keep that alive.
    var request = request
    request.modeSource = .driver
    let port = Port(
      request: request, before: Counts(of: request.port, programs),
      refusedCount: backlogs.refusedCount(of: request.port))
    ports[request.port] = port
    if request.kind == .underlay {
      var netlink = try NetlinkSocket()
      let link: Link? = try netlink.link(at: InterfaceIndex(rawValue: port.interface))
      ports[request.port]?.isBridge = link?.kind == "bridge"
    }
    used.insert(request.port)
    setCarried(true, port: request.port)
    programs.interfaces[request.interfaceIndex] = UInt32(request.port.number)
    if let predecessor, predecessor.inheritance.ports[request.interfaceIndex] == request.port {
      inherited.insert(request.port)
      let hasOwnHook: Bool = inheritsHooks && predecessor.hasOwnHook(request.port)
      ports[request.port]?.hasOwnHook = hasOwnHook
    } else {
      let hasOwnHook: Bool = try attach(port)
      ports[request.port]?.hasOwnHook = hasOwnHook
    }
    setCarried(true, port: request.port)
  }

  /// Returns whether a hook had to be made.
  private func attach(_ port: Port) throws(HostNetworkError) -> Bool {
    try programs.attach(
      port.request.kind == .underlay ? .outer : .station, to: port.interface,
      named: port.request.interface)
  }

  /// Puts our filters in the place of the predecessor's, each in one step.
  ///
  /// That of `weft0` is first, as a successor reads the maps that it leads to. The underlay's is
  /// last: the predecessor's workers have keys, and ours none yet.
  mutating func replaceFilters() {
    let order = inherited.sorted { $0.number < $1.number }
    for index in order.filter({ $0 != .underlay }) + order.filter({ $0 == .underlay }) {
      guard let port = ports[index] else { continue }
      if (try? attach(port)) != nil {
        replaced.insert(index)
      } else {
        // `status` then has the control plane open the port again.
        ports[index]?.hasForeignFilter = true
      }
    }
    (predecessor, inherited) = (nil, [])
  }

  /// From now on a station's frames are dropped, and the underlay's are the host's; returns whether
  /// the port was one of these.
  @discardableResult
  mutating func close(_ index: PortIndex) -> Bool {
    guard let port = ports.removeValue(forKey: index) else { return false }
    if inherited.remove(index) == nil, port.request.kind == .underlay {
      TCPrograms.detach(from: port.interface, withHook: port.hasOwnHook)
    }
    programs.interfaces[port.request.interfaceIndex] = nil
    programs.ports[UInt32(index.number)] = cprograms_port()
    return true
  }

  /// Closes all of them; returns which.
  mutating func closeAll() -> [PortIndex] { Array(ports.keys).filter { close($0) } }

  /// Lets the kernel carry a port's frames, or has all of them pass the engine.
  mutating func setCarried(_ isCarried: Bool, port index: PortIndex) {
    guard let port = ports[index] else { return }
    let isCarried = isCarried && port.request.vlanRole == .outside
    ports[index]?.isCarried = isCarried
    programs.ports[UInt32(index.number)] = cprograms_port(
      interface: port.request.interfaceIndex,
      length_max: isCarried ? UInt32(port.request.frameLengthMax) : 0,
      has_near_peer: index == .host ? 1 : 0, is_behind_netfilter: port.isBridge ? 1 : 0,
      has_own_hook: port.hasOwnHook ? 1 : 0)
  }

  /// Whether the kernel carries frames of a port.
  func isCarried(_ port: PortIndex) -> Bool { ports[port]?.isCarried == true }

  /// Bytes of the longest frame that any of them takes.
  var frameLengthMax: Int { ports.values.map(\.request.frameLengthMax).max() ?? 0 }

  /// Their interfaces, in the order of ports.
  var interfaces: [(index: InterfaceIndex, name: String)] {
    ports.sorted { $0.key.number < $1.key.number }
      .map { (InterfaceIndex(rawValue: $1.interface), $1.request.interface) }
  }

  private var backlogs: PuntBacklogs { PuntBacklogs(programs.backlogs.words) }

  /// Looks who loses frames to the share of the punt path; due each second.
  ///
  /// TCP loses some whenever it finds the workers' speed, which is nothing to report.
  mutating func checkShares() {
    for (index, port) in ports {
      let count: UInt64 = backlogs.refusedCount(of: index)
      guard count != port.refusedCount || port.floodingLooks > 0 else { continue }
      ports[index]?.floodingLooks =
        count &- port.refusedCount >= 1000 ? 10 : max(port.floodingLooks - 1, 0)
      ports[index]?.refusedCount = count
    }
  }

  /// The interfaces of those who lost many lately.
  var flooding: [String] {
    ports.values.filter { $0.floodingLooks > 0 }.map(\.request.interface).sorted()
  }

  /// Frames that programs have lost under a port's number, since the start.
  func missedCount(of port: PortIndex) -> UInt64 { Counts(of: port, programs).missed }

  /// Frames that the kernel has carried.
  var carriedCount: UInt64 {
    used.reduce(0) { $0 + Counts(of: $1, programs).counters[.receivedFrames, default: 0] }
  }

  /// What the engine says of a port, with what the kernel has carried.
  func status(_ ofEngine: PortStatus, of index: PortIndex) -> PortStatus {
    guard let port = ports[index] else { return ofEngine }
    var status = ofEngine
    let now = Counts(of: index, programs)
    for (counter, value) in now.counters {
      status.counters[counter.rawValue] += value - port.before.counters[counter, default: 0]
    }
    status.kernelDrops.missed += now.missed - min(port.before.missed, now.missed)
    status.reason =
      port.isCarried
      ? "kernel fast path where possible" : "workers only, because of fault injection"
    if port.request.vlanRole == .member { status.reason = "workers only, because it is on a VLAN" }
    // The interface has no XDP program. A number that it does not have has the control plane open
    // the port again.
    status.programIdentifier =
      !port.hasForeignFilter && TCPrograms.isAttached(to: port.interface) ? 0 : .max
    return status
  }
}
