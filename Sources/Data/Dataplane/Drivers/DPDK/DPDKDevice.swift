// SPDX-License-Identifier: Apache-2.0

internal import CDPDK
internal import Forwarding
internal import Inet

// DPDK ports: kernel-bypass NICs, vhost-user guests and other DPDK devices (docs/how-to/dpdk.md).
//
// DPDK is wrapped by libweft-dpdk.so (dpdk/), which is loaded with the first such port.
// `DPDKHandle` is an open Ethernet device, `GuestHandle` an open vhost-user socket, and `DPDKQueue`
// a worker's RX/TX queue pair on either.

/// A port backed by a DPDK device, with a thread that monitors its link.
///
/// A NIC whose rings hold the workers' chunks is polled until it is closed. Other devices have
/// queues only while the link is up, so that workers can sleep.
final class DPDKDevice: PortDevice {
  private struct State {
    /// The link state that the queues were configured for. Nil before the first check.
    var link: weft_dpdk_link?
    /// Why configuring the queues failed.
    var problem: String?
    /// The drop counters from before a restart, during which `status` must not wait for the
    /// handle: a driver can take many seconds to stop a removed NIC. Nil at other times.
    var frozenLosses: KernelDrops?
  }

  let port: OpenPort
  private let handle: DPDKHandle
  private let state: Lock<State> = Lock(State())
  private let eventThread: Lock<EventThread?> = Lock(nil)

  /// The link polling interval, for devices that signal no link events.
  private static var linkPollMilliseconds: CInt { 100 }

  init(_ port: OpenPort, _ device: DPDKPort, engine: Engine) throws(EngineFailure) {
    self.port = port
    handle = try DPDKHandle(device, for: port.request, engine: engine)
    do throws(EngineFailure) {
      try start()
      syncLink()
      let thread = try EventThread(
        "weft-dpdk", for: port.request.interface, upon: handle.facts.event,
        orAfter: Self.linkPollMilliseconds
      ) { [self] in syncLink() }
      eventThread.withLock { $0 = thread }
    } catch {
      _ = close(keepsProgram: false)
      throw error
    }
  }

  var status: PortStatus {
    let (state, losses): (State, KernelDrops) = state.withLock {
      ($0, $0.frozenLosses ?? handle.losses)
    }
    let isUp: Bool = state.problem == nil && state.link?.sending_count ?? 0 > 0
    let condition: String? =
      state.problem ?? (isUp ? nil : "its link is down")
    var status = PortStatus(
      mode: .dpdk, reason: handle.summary + (condition.map { "; \($0)" } ?? ""),
      programIdentifier: 0, zeroCopy: handle.facts.is_zero_copy, queueCount: 0,
      kernelDrops: losses)
    status.members = handle.members
    // LACP needs the queues before any member carries frames.
    let carries: Bool = status.members.isEmpty || status.members.contains { $0.state == .active }
    status.isLinkUp = isUp && carries
    status.mac = handle.facts.mac == 0 ? nil : MACAddress(bits: handle.facts.mac)
    return status
  }

  /// Does nothing, because the workers receive all traffic.
  func setSecurityAssociations(_ associations: Set<InboundSAIdentifier>) throws(EngineFailure) {}

  func close(keepsProgram: Bool) -> [EngineFailure] {
    eventThread.withLock { $0.take() }?.stop()
    return port.stop { [handle] in handle.close() }
  }

  private func start() throws(EngineFailure) {
    if handle.facts.keeps_chunks {
      try addQueues(sendingCount: Int(handle.facts.queue_count))
    } else {
      try port.takeLinkDown()
    }
    try handle.start()
  }

  /// Reinitialises a device after a reset or a removal. Fails until the device is back.
  private func restart() throws(EngineFailure) {
    try port.suspendQueues()
    try port.takeLinkDown()
    try handle.reset()
    if let failure = port.removeQueues().first { throw failure }
    try start()
  }

  private func addQueues(sendingCount: Int) throws(EngineFailure) {
    for number in 0..<Int(handle.facts.queue_count) {
      let isUnderlay: Bool = port.request.kind == .underlay
      guard let memory = handle.makeQueue(number, isUnderlay: isUnderlay)
      else { throw EngineFailure("the port is closed") }
      let capabilities = QueueCapabilities(
        sends: number < sendingCount, needsPolling: true,
        isZeroCopy: handle.facts.is_zero_copy, keepsChunks: true)
      try port.add(DPDKQueueOwner(memory, number: number, of: handle, capabilities))
    }
    try port.connectWorkers()
  }

  /// Reconfigures the queues to match the current link state.
  private func syncLink() {
    let (link, known) = (handle.link, state.withLock { $0 })
    guard !link.needs_reset else {
      let problem: String = known.problem ?? "restarting the device after a reset or removal"
      state.withLock { $0 = State(problem: problem, frozenLosses: handle.losses) }
      var next = State()
      do { try restart() } catch { next.problem = error.description }
      return state.withLock { $0 = next }
    }
    guard known.problem != nil || known.link.map({ !$0.isSame(as: link) }) ?? true else { return }
    var problem: String?
    if !handle.facts.keeps_chunks {
      do { try renewQueues(for: link) } catch { problem = error.description }
    }
    handle.admit(link.sending_count > 0 && problem == nil, epoch: link.epoch)
    state.withLock { $0 = State(link: link, problem: problem) }
  }

  private func renewQueues(for link: weft_dpdk_link) throws(EngineFailure) {
    try port.takeLinkDown()
    if let failure = port.removeQueues().first { throw failure }
    guard link.sending_count > 0 else { return }
    try port.pool.requireResponsiveWorkers()
    try addQueues(sendingCount: Int(link.sending_count))
  }
}

extension weft_dpdk_link {
  fileprivate func isSame(as other: Self) -> Bool {
    epoch == other.epoch && sending_count == other.sending_count
  }
}

private final class DPDKQueueOwner: QueueOwner {
  let capabilities: QueueCapabilities
  private let memory: QueueMemory<DPDKQueue>
  /// The queue's index on the device.
  private let number: Int
  private let handle: DPDKHandle

  init(
    _ memory: QueueMemory<DPDKQueue>, number: Int, of handle: DPDKHandle,
    _ capabilities: QueueCapabilities
  ) {
    var capabilities = capabilities
    // Without a copy, the device's buffers are one worker's chunks.
    capabilities.isMovable = !capabilities.isZeroCopy
    self.capabilities = capabilities
    self.memory = memory
    self.number = number
    self.handle = handle
  }

  var driver: QueueDriverDispatch { .dpdk(memory.handle) }

  func close() { handle.drain(queue: number) }
}
