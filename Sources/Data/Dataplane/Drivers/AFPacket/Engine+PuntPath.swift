// SPDX-License-Identifier: Apache-2.0

internal import CLinux
public import Forwarding
internal import Glibc
internal import Synchronization
internal import Tables

/// The sockets and state of the path by which tc programs pass frames to the workers.
struct PuntPathResources: Sendable {
  /// Indexed by worker.
  var sockets: [PacketSockets] = []
  var meters: MeteringSockets?
  var memory: (any PuntMemory)?
  var interface: Int32 = 0
  var underlay = PortIndex(0)
  /// The fanout group of each side.
  var groups: [CInt] = []
  /// Whether the kernel supports UDP GSO on packet sockets.
  var takesUDP: Bool = false
  /// Drops accumulated by replaced sockets: the underlay's, then the access ports'.
  var droppedBefore: [UInt64] = [0, 0]

  func droppedCount(of side: Int) -> UInt64 {
    sockets.reduce(droppedBefore[side]) { $0 + $1.droppedCount(ofSide: side) }
  }

  fileprivate mutating func openSockets() throws(EngineFailure) -> [CInt] {
    try PacketSockets.open(at: interface, groups: &groups)
  }
}

extension PacketSockets {
  /// Only the bulk socket counts, since a frame at the doorbell is in the ring too.
  fileprivate func droppedCount(ofSide side: Int) -> UInt64 {
    droppedCount(of: PuntQueue(isUnderlay: side == 0, isBulk: true).index)
  }
}

extension WorkerHandle {
  /// Makes the worker read its punt sockets. Call again after their descriptors were replaced.
  fileprivate func read(_ sockets: PacketSockets, underlay: PortIndex) throws(EngineFailure) {
    if channels.ports.puntPath == nil {
      channels.ports.puntPath = sockets.reader
      try command(WorkerCommand(.startPuntPath))
    }
    for (index, descriptor) in sockets.descriptors.enumerated() {
      let queue = PuntQueue(index: index)
      let result: CInt = min(
        clinux_admit_segments(descriptor, underlay.mark, !queue.isUnderlay),
        channels.ports.watch(puntSocket: descriptor, as: queue))
      if result < 0 { throw PacketSockets.failure(-result) }
    }
  }
}

/// The punt path is a single interface that delivers the frames of all AF_PACKET ports.
extension Engine {
  /// Switches the workers to reading punted frames from `interface`. Returns whether UDP GSO is
  /// supported.
  ///
  /// `memory` must be the same in every call.
  public func openPuntPath(
    at interface: Int32, underlay: PortIndex, memory: any PuntMemory
  ) throws(EngineFailure) -> Bool {
    try withFixedWorkers { () throws(EngineFailure) in
      var path: PuntPathResources = puntPath.withLock { $0 }
      (path.interface, path.underlay, path.groups) = (interface, underlay, [-1, -1])
      return try open(&path, memory)
    }
  }

  private func open(
    _ path: inout PuntPathResources, _ memory: any PuntMemory
  ) throws(EngineFailure) -> Bool {
    let meters: MeteringSockets = if let old = path.meters { old } else { try .open() }
    (path.meters, path.memory) = (meters, memory)
    var opened: [[CInt]] = []
    do throws(EngineFailure) {
      for _ in hosts { opened.append(try path.openSockets()) }
    } catch {
      for descriptor in opened.joined() { close(descriptor) }
      throw error
    }
    path.takesUDP = clinux_takes_udp_segments(opened[0][0], path.interface)
    if path.takesUDP { PuntBacklogs.recordUDPGSOSupport(in: memory.backlogs.words) }
    if options.isElastic { PuntSteering(memory.backlogs.words).enable() }
    path.droppedBefore = path.droppedBefore.indices.map(path.droppedCount)
    let results: [CInt] = zip(path.sockets.flatMap(\.descriptors), opened.joined()).map {
      clinux_replace_socket($0, $1)
    }
    if path.sockets.isEmpty {
      path.sockets = opened.enumerated().map {
        PacketSockets($1, worker: $0, backlogs: memory.backlogs, meters: meters)
      }
    }
    puntPath.withLock { [path] in $0 = path }
    for (host, sockets) in zip(hosts, path.sockets) {
      try host.read(sockets, underlay: path.underlay)
    }
    if let failure = results.first(where: { $0 < 0 }) { throw PacketSockets.failure(-failure) }
    return path.takesUDP
  }

  /// Gives a new worker its punt sockets, if the engine has a punt path.
  func joinPuntPath(_ host: WorkerHandle) throws(EngineFailure) {
    var path: PuntPathResources = puntPath.withLock { $0 }
    guard let memory = path.memory, let meters = path.meters else { return }
    let descriptors: [CInt] = try path.openSockets()
    // After this call's grace period, no CPU sees the sockets outside of their groups any more.
    let backlogs: AtomicWordsMapping
    do { backlogs = try memory.addBacklogs(of: host.index) } catch {
      for descriptor in descriptors { close(descriptor) }
      throw .memory(error)
    }
    if path.takesUDP { PuntBacklogs.recordUDPGSOSupport(in: backlogs.words) }
    let sockets = PacketSockets(descriptors, worker: 0, backlogs: backlogs, meters: meters)
    puntPath.withLock { $0.sockets.append(sockets) }
    try host.read(sockets, underlay: path.underlay)
  }

  /// Closes the punt sockets of the last worker, which has stopped.
  func leavePuntPath(_ host: WorkerHandle) {
    let path: PuntPathResources = puntPath.withLock { path in
      let before: PuntPathResources = path
      path.sockets = Array(path.sockets.prefix(host.index))
      for side in 0..<2 {
        for sockets in before.sockets.dropFirst(host.index) {
          path.droppedBefore[side] += sockets.droppedCount(ofSide: side)
        }
      }
      return before
    }
    // The sockets must leave their groups now, whoever else still refers to their owner.
    for descriptor in path.sockets.dropFirst(host.index).flatMap(\.descriptors) {
      _ = clinux_replace_socket(descriptor, clinux_event())
    }
    path.memory?.removeBacklogs(of: host.index)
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
