// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet

/// A vhost-user port, with a thread that serves its socket.
///
/// The port has the queues that the guest's driver has enabled, and none while the link is down.
final class GuestDevice: PortDevice {
  private struct State {
    /// What the queues were created for.
    var link = GuestLink()
    var isConnected: Bool = false
    /// Why the last connection failed.
    var connectionFailure: String?
    /// Why the queues could not be created.
    var queueFailure: String?
  }

  let port: OpenPort
  private let name: String
  private let path: String
  private let handle: GuestHandle
  private let state: Lock<State> = Lock(State())
  private let eventThread: Lock<EventThread?> = Lock(nil)

  /// The pause before another attempt to create the queues.
  private static var retryMilliseconds: CInt { 100 }

  init(
    _ port: OpenPort, _ device: DPDKPort, _ socket: VhostSocket, engine: Engine
  ) throws(EngineFailure) {
    self.port = port
    name = device.name
    path = socket.path
    handle = try GuestHandle(
      device, socket, isUnderlay: port.request.kind == .underlay, engine: engine)
    do throws(EngineFailure) {
      for host in engine.hosts.prefix(port.pool.pollerCount) { try handle.prepare(host) }
      try port.takeLinkDown()
      let thread = try EventThread(
        "weft-guest", for: port.request.interface, watching: handle.event, firstAfter: 0
      ) { [self] in serve() }
      eventThread.withLock { $0 = thread }
    } catch {
      handle.close()
      throw error
    }
  }

  var status: PortStatus {
    let state: State = state.withLock { $0 }
    let isUp: Bool = state.queueFailure == nil && state.link.queueCount > 0
    let waiting: String = "waiting for \(state.isConnected ? "the driver of the" : "a") guest"
    let conditions: [String?] = [
      name, isUp ? nil : state.queueFailure ?? "\(waiting) at \(path)", state.connectionFailure,
    ]
    var status = PortStatus(
      mode: .dpdk, reason: conditions.compactMap(\.self).joined(separator: "; "),
      programIdentifier: 0, zeroCopy: true, queueCount: 0)
    status.isLinkUp = isUp
    status.kernelDrops.receiveDropped = handle.drainedCount.withLock { $0 }
    return status
  }

  /// Does nothing, because the workers receive all traffic.
  func setSecurityAssociations(_ associations: Set<InboundSAIdentifier>) throws(EngineFailure) {}

  func close(keepsProgram: Bool) -> [EngineFailure] {
    eventThread.withLock { $0.take() }?.stop()
    return port.stop { [handle] in handle.close() }
  }

  /// Serves the socket, and gives the port the guest's queues. Returns the longest wait before the
  /// next call, or -1.
  private func serve() -> CInt {
    let report: GuestHandle.Report = handle.serve()
    let known: State = state.withLock { $0 }
    var next = State(
      link: report.link, isConnected: report.isConnected, connectionFailure: report.failure)
    if known.queueFailure != nil || known.link != report.link {
      do { try renewQueues(for: report.link) } catch { next.queueFailure = error.description }
    }
    state.withLock { $0 = next }
    return next.queueFailure == nil ? report.milliseconds : Self.retryMilliseconds
  }

  private func renewQueues(for link: GuestLink) throws(EngineFailure) {
    try port.takeLinkDown()
    if let failure = port.removeQueues().first { throw failure }
    guard link.queueCount > 0 else { return }
    try port.pool.requireResponsiveWorkers()
    for number in 0..<link.queueCount {
      try port.add(try GuestQueueOwner(number, of: handle, link))
    }
    try port.connectWorkers()
  }
}

private final class GuestQueueOwner: QueueOwner {
  let capabilities: QueueCapabilities
  private let memory: QueueMemory<DPDKQueue>
  private let number: Int
  private let handle: GuestHandle

  init(_ number: Int, of handle: GuestHandle, _ link: GuestLink) throws(EngineFailure) {
    let queue = try handle.makeQueue(number, of: link)
    capabilities = QueueCapabilities(
      descriptor: link.needsPolling ? nil : queue.descriptor, sends: number < link.sendingCount,
      takesGSO: link.takesGSO, needsPolling: link.needsPolling, isZeroCopy: true, keepsChunks: true,
      isMovable: true)
    memory = queue.memory
    self.number = number
    self.handle = handle
  }

  var driver: QueueDriverDispatch { .dpdk(memory.handle) }

  func prepare(for host: WorkerHandle) throws(EngineFailure) { try handle.prepare(host) }

  func close() { handle.drain(queue: number) }
}
