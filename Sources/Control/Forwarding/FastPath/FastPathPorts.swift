// SPDX-License-Identifier: Apache-2.0

import CPrograms
import Components
import Forwarding
import HostNetwork

/// Manages the ports that have a tc program, and their kernel counters.
struct FastPathPorts {
  private struct Port {
    let request: PortRequest
    /// The counter values left by earlier ports with the same index.
    let before: Counts
    /// Whether the kernel forwards the port's frames, rather than punting all of them.
    var isCarried: Bool = true
    /// Whether Weft created the interface's clsact qdisc.
    var hasOwnHook: Bool = false
    /// Whether the old daemon's filter could not be replaced.
    var hasForeignFilter: Bool = false
    /// Whether the port is an underlay on a bridge.
    var isBridge: Bool = false
    /// Whether the port is an underlay whose qdisc sees the lanes marked by TTL as one flow.
    var lacksEgressFilter: Bool = false
    /// Whether the interface has a root qdisc, which `bpf_redirect_peer` would bypass.
    var hasQdisc: Bool = false
    /// The punt quota's drop count at the last check.
    var refusedCount: UInt64
    /// The number of checks for which the port is still reported as over quota.
    var overQuotaChecksLeft: Int = 0

    var interface: Int32 { Int32(request.interfaceIndex) }
  }

  /// The BPF counters of a port index, summed over all CPUs.
  private struct Counts {
    var counters: [PortCounter: UInt64] = [:]
    /// Frames that the BPF programs lost.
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
  /// Every port index opened so far.
  private var used: Set<PortIndex> = []

  /// The old daemon's maps; nil once its filters have been replaced.
  private var predecessor: InheritedMaps?
  /// Open ports that still run the old daemon's filter, under the same index.
  private(set) var inherited: Set<PortIndex> = []
  /// Inherited ports whose filter has been replaced.
  private(set) var replaced: Set<PortIndex> = []

  /// Whether to take ownership of clsact qdiscs created by the old daemon.
  ///
  /// False after a crash: removing or adding the qdisc briefly stops the interface's queues, which
  /// a crash loop must not do repeatedly.
  private let inheritsHooks: Bool

  init(_ programs: TCPrograms, after predecessor: FastPath.PreviousPrograms? = nil) {
    self.programs = programs
    self.predecessor = predecessor?.maps
    inheritsHooks = predecessor?.hasWorkers == true
  }

  /// Adds a port to the fast path. The engine must already have opened it.
  mutating func open(_ request: PortRequest) throws(HostNetworkError) {
    // Drop the self-test sender, whose sockets would keep the container's namespace alive.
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

  /// Attaches the tc programs. Returns whether a clsact qdisc had to be created.
  private mutating func attach(_ port: Port) throws(HostNetworkError) -> Bool {
    let isUnderlay: Bool = port.request.kind == .underlay
    let hasOwnHook: Bool = try programs.attach(
      isUnderlay ? .outer : .station, to: port.interface, named: port.request.interface)
    ports[port.request.port]?.lacksEgressFilter =
      isUnderlay && !TCPrograms.attachLanes(to: port.interface)
    return hasOwnHook
  }

  /// Replaces each of the old daemon's filters atomically.
  ///
  /// `weft0` is first, because the next daemon finds the maps through it. The underlay is last,
  /// because only the old workers have encryption keys so far.
  mutating func replaceFilters() {
    let order = inherited.sorted { $0.number < $1.number }
    for index in order.filter({ $0 != .underlay }) + order.filter({ $0 == .underlay }) {
      guard let port = ports[index] else { continue }
      if (try? attach(port)) != nil {
        replaced.insert(index)
      } else {
        // `status` then makes the control plane reopen the port.
        ports[index]?.hasForeignFilter = true
      }
    }
    (predecessor, inherited) = (nil, [])
  }

  /// Removes a port and returns whether it was open. Afterwards a container's frames are dropped,
  /// and the underlay's go to the host stack.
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

  /// Closes all ports and returns their indices.
  mutating func closeAll() -> [PortIndex] { Array(ports.keys).filter { close($0) } }

  /// Enables kernel forwarding for a port, or punts all of its frames.
  mutating func setCarried(_ isCarried: Bool, port index: PortIndex) {
    guard let port = ports[index] else { return }
    let isCarried = isCarried && port.request.vlanRole == .outside
    ports[index]?.isCarried = isCarried
    programs.ports[UInt32(index.number)] = cprograms_port(
      interface: port.request.interfaceIndex,
      length_max: isCarried ? UInt32(port.request.frameLengthMax) : 0,
      has_near_peer: index == .host || port.hasQdisc ? 1 : 0,
      is_behind_netfilter: port.isBridge ? 1 : 0, has_own_hook: port.hasOwnHook ? 1 : 0)
  }

  mutating func setHasQdisc(_ hasQdisc: Bool, port index: PortIndex) {
    guard let port = ports[index], port.hasQdisc != hasQdisc else { return }
    ports[index]?.hasQdisc = hasQdisc
    setCarried(port.isCarried, port: index)
  }

  func isCarried(_ port: PortIndex) -> Bool { ports[port]?.isCarried == true }

  /// The largest frame length of any port, in bytes.
  var frameLengthMax: Int { ports.values.map(\.request.frameLengthMax).max() ?? 0 }

  var interfaces: [(index: InterfaceIndex, name: String)] {
    ports.sorted { $0.key.number < $1.key.number }
      .map { (InterfaceIndex(rawValue: $1.interface), $1.request.interface) }
  }

  private var backlogs: PuntBacklogs { PuntBacklogs(programs.backlogs.words) }

  /// Detects ports that exceed their punt quota. Must be called every second.
  ///
  /// Small losses are ignored, because TCP causes them when probing for bandwidth.
  mutating func checkPuntQuotas() {
    for (index, port) in ports {
      let count: UInt64 = backlogs.refusedCount(of: index)
      guard count != port.refusedCount || port.overQuotaChecksLeft > 0 else { continue }
      ports[index]?.overQuotaChecksLeft =
        count &- port.refusedCount >= 1000 ? 10 : max(port.overQuotaChecksLeft - 1, 0)
      ports[index]?.refusedCount = count
    }
  }

  /// The interfaces that recently exceeded their punt quota.
  var flooding: [String] {
    ports.values.filter { $0.overQuotaChecksLeft > 0 }.map(\.request.interface).sorted()
  }

  /// Describes the port whose BIG TCP packets were last punted, if that was within a minute of
  /// `now`, on the kernel's clock.
  func bigTCPProblem(at now: UInt64) -> String? {
    guard let state = programs.bigTCP[0], state.punt_time > 0,
      now < state.punt_time + 60_000_000_000,
      let port: Port = ports[PortIndex(UInt16(clamping: state.port))]
    else { return nil }
    let limit: String = state.is_tunnelled == 0 ? "on this kernel" : "over an IPv6 underlay"
    return "the container on \(port.request.interface) sends BIG TCP packets, which the fast path "
      + "cannot forward \(limit), so they take the slower way through the workers: set "
      + "gso_max_size to 65536 on the container's interface"
  }

  /// Returns the total number of frames that the BPF programs lost for a port index.
  func missedCount(of port: PortIndex) -> UInt64 { Counts(of: port, programs).missed }

  /// The total number of frames forwarded by the kernel.
  var carriedCount: UInt64 {
    used.reduce(0) { $0 + Counts(of: $1, programs).counters[.receivedFrames, default: 0] }
  }

  /// Adds the kernel's counters and state to the engine's port status.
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
    if port.lacksEgressFilter { status.reason += "; cannot add the tc egress filter at priority 8" }
    // A non-zero ID makes the control plane reopen the port.
    status.programIdentifier =
      !port.hasForeignFilter && TCPrograms.isAttached(to: port.interface) ? 0 : .max
    return status
  }
}
