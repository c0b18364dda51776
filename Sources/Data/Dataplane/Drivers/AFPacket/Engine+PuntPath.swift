// SPDX-License-Identifier: Apache-2.0

internal import CLinux
public import Forwarding
internal import Synchronization

/// The sockets and state of the path by which tc programs pass frames to the workers.
struct PuntPathResources: Sendable {
  /// Indexed by worker.
  var sockets: [PacketSockets] = []
  /// Whether the kernel supports UDP GSO on packet sockets.
  var takesUDP: Bool = false
  /// Drops accumulated by replaced sockets: the underlay's, then the access ports'.
  var droppedBefore: [UInt64] = [0, 0]

  func droppedCount(of lane: Int) -> UInt64 {
    sockets.reduce(droppedBefore[lane]) { $0 + $1.droppedCount(of: lane) }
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
    let opened = try PacketSockets.open(at: interface, underlay: underlay, workerCount: workerCount)
    var open = puntPath.withLock { $0 }
    let isFirst = open.sockets.isEmpty
    open.takesUDP = clinux_takes_udp_segments(opened[0][0], interface)
    open.droppedBefore = open.droppedBefore.indices.map(open.droppedCount)
    var results: [CInt] = []
    if isFirst {
      open.sockets = opened.enumerated().map { PacketSockets($1, backlogs: backlogs, worker: $0) }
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
      results += sockets.descriptors.enumerated().map { lane, descriptor in
        host.channels.ports.watch(puntSocket: descriptor, lane: lane)
      }
    }
    if let failure = results.first(where: { $0 < 0 }) { throw PacketSockets.failure(-failure) }
    return open.takesUDP
  }

  /// Returns the punt socket overflows of the underlay, or of all access ports together.
  public func puntPathDrops(of kind: PortKind) -> UInt64 {
    puntPath.withLock { $0.droppedCount(of: kind == .underlay ? 0 : 1) }
  }

  /// A thread-safe closure to close each punt socket. The worker's reads then return nothing.
  public var puntPathClosers: [@Sendable () -> Void] {
    puntPath.withLock { $0.sockets }.flatMap { sockets in
      sockets.descriptors.indices.map { lane in
        { @Sendable in _ = clinux_replace_socket(sockets.descriptors[lane], clinux_event()) }
      }
    }
  }
}
