// SPDX-License-Identifier: Apache-2.0

internal import CLinux
public import Forwarding
internal import Synchronization

/// The sockets and state of the path by which tc programs pass frames to the workers.
struct PuntPathResources: Sendable {
  /// Indexed by worker.
  var sockets: [PacketSockets] = []
  var meters: MeteringSockets?
  /// Whether the kernel supports UDP GSO on packet sockets.
  var takesUDP: Bool = false
  /// Drops accumulated by replaced sockets: the underlay's, then the access ports'.
  var droppedBefore: [UInt64] = [0, 0]

  func droppedCount(of side: Int) -> UInt64 {
    sockets.reduce(droppedBefore[side]) {
      $0 + $1.droppedCount(of: 2 * side) + $1.droppedCount(of: 2 * side + 1)
    }
  }
}

/// The punt path is a single interface that delivers the frames of all AF_PACKET ports.
extension Engine {
  /// Switches the workers to reading punted frames from `interface`. Returns whether UDP GSO is
  /// supported.
  ///
  /// `backlogs` backs the `PuntBacklogs` and must be the same in every call.
  public func openPuntPath(
    at interface: Int32, underlay: PortIndex, backlogs: AtomicWordsMapping
  ) throws(EngineFailure) -> Bool {
    var open = puntPath.withLock { $0 }
    let meters: MeteringSockets = if let old = open.meters { old } else { try .open() }
    open.meters = meters
    let opened = try PacketSockets.open(at: interface, underlay: underlay, workerCount: workerCount)
    let isFirst = open.sockets.isEmpty
    open.takesUDP = clinux_takes_udp_segments(opened[0][0], interface)
    if open.takesUDP { PuntBacklogs.recordUDPGSOSupport(in: backlogs.words) }
    open.droppedBefore = open.droppedBefore.indices.map(open.droppedCount)
    var results: [CInt] = []
    if isFirst {
      open.sockets = opened.enumerated().map {
        PacketSockets($1, worker: $0, backlogs: backlogs, meters: meters)
      }
    } else {
      results = zip(open.sockets.flatMap(\.descriptors), opened.joined()).map {
        clinux_replace_socket($0, $1)
      }
    }
    puntPath.withLock { $0 = open }
    for (host, sockets) in zip(hosts, open.sockets) {
      if isFirst {
        host.channels.ports.puntPath = sockets.reader
        try host.command(WorkerCommand(.startPuntPath))
      }
      results += sockets.descriptors.enumerated().map { index, descriptor in
        host.channels.ports.watch(puntSocket: descriptor, as: PuntQueue(index: index))
      }
    }
    if let failure = results.first(where: { $0 < 0 }) { throw PacketSockets.failure(-failure) }
    return open.takesUDP
  }

  /// Returns the punt socket overflows of the underlay, or of all access ports together.
  public func puntPathDrops(of kind: PortKind) -> UInt64 {
    puntPath.withLock { $0.droppedCount(of: kind == .underlay ? 0 : 1) }
  }

  /// A thread-safe closure to close each packet socket. The worker's reads then return nothing.
  public var puntPathClosers: [@Sendable () -> Void] {
    let path: PuntPathResources = puntPath.withLock { $0 }
    return (path.sockets.flatMap(\.descriptors) + (path.meters?.descriptors ?? [])).map { socket in
      { @Sendable in
        withExtendedLifetime(path) { _ = clinux_replace_socket(socket, clinux_event()) }
      }
    }
  }
}
