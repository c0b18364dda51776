// SPDX-License-Identifier: Apache-2.0

internal import CLinux
public import Forwarding
internal import Glibc
internal import Telemetry

/// A worker's queues, stored in fixed slots.
///
/// The engine fills a slot and passes it to the worker with a command, and regains it when a stop
/// command completes. Each slot thus has one owner at a time, and the worker never allocates when
/// ports change.
///
/// Active slots are polled, idle slots are watched with epoll, and only pending slots are flushed.
/// Idle ports therefore add no cost to an iteration.
///
/// Proof of safety: the per-slot arrays have `capacity` elements and live as long as this object,
/// which worker and engine retain until the thread exits. Slots are checked against `capacity`. A
/// queue's flags ensure that it is on each list at most once. The command protocol prevents
/// concurrent access to a slot.
@safe
public final class PortTable: @unchecked Sendable {
  public static let capacity = 2048

  /// The sentinel for "no slot".
  static let none: UInt16 = .max
  /// Marks a `transmit` entry whose low bits are the worker to hand frames off to.
  static let carrierBit: UInt16 = 0x8000
  /// The worker index that means that the port's link is down.
  static let noCarrier: UInt16 = 0x7FFE
  /// The `transmit` entry of a port whose frames the worker holds.
  static var parking: UInt16 { 0xFFFD }

  let queues: UnsafeMutablePointer<PortQueue>
  // Only the worker accesses these lists and their counts.
  /// The slots polled in every iteration.
  private let polled: UnsafeMutablePointer<UInt16>
  private(set) var polledCount = 0
  /// The slots awaiting a flush.
  private let pending: UnsafeMutablePointer<UInt16>
  private(set) var pendingCount = 0
  /// All slots that the worker has started, whether polled or idle.
  private let served: UnsafeMutablePointer<UInt16>
  private var servedCount = 0
  /// The number of idle slots watched with epoll.
  private(set) var watchedCount = 0
  /// The number of slots with `needsPolling`. The worker sleeps only if this is 0.
  private(set) var alwaysPolledCount = 0
  /// The number of memif and DPDK slots, for which the worker polls even on a shared core.
  private(set) var bypassCount = 0
  /// The number of AF_XDP slots.
  private(set) var xdpCount: Int = 0
  /// The CPU timestamp counter at the last check for idle slots.
  private var settledTicks: UInt64 = 0
  /// The epoll descriptor. An idle slot's tag is its number, a punt socket's is `capacity` plus its
  /// index, and the command event's is `none`.
  private let poller: CInt
  private var commandEvent: CInt = -1
  /// The descriptors for `poll`: those of the polled slots, then `poller`.
  private let waiting: UnsafeMutablePointer<pollfd>
  /// Receives the slots that epoll reports as readable.
  private let ready: UnsafeMutablePointer<UInt32>
  /// The sockets on which tc programs deliver frames. The engine writes this before the
  /// `startPuntPath` command, and the worker reads it during that command.
  var puntPath: PuntReader?
  /// The slot of the underlay's tap, or `none`.
  private(set) var tapSlot: UInt16 = PortTable.none
  /// For each port, its TX slot or the worker to hand off to.
  private let transmit: UnsafeMutablePointer<UInt16>
  /// The entry of `transmit` that `parking` has replaced.
  private var entryBeforeParking: UInt16 = PortTable.none
  // Indexed by slot, and touched only if faults are enabled. See Faults/.
  let injectors: UnsafeMutablePointer<FaultInjector>
  let faultSettings: UnsafeMutablePointer<FaultInjectionRates>

  public init() {
    unsafe queues = .allocate(capacity: PortTable.capacity)
    unsafe polled = .allocate(capacity: PortTable.capacity)
    unsafe pending = .allocate(capacity: PortTable.capacity)
    unsafe served = .allocate(capacity: PortTable.capacity)
    unsafe ready = .allocate(capacity: PortTable.readyCountMax)
    unsafe waiting = .allocate(capacity: PortTable.capacity + 1)
    unsafe transmit = .allocate(capacity: Int(UInt16.max) + 1)
    unsafe injectors = PortTable.makeInjectors()
    unsafe faultSettings = .allocate(capacity: PortTable.capacity)
    unsafe transmit.initialize(repeating: PortTable.none, count: Int(UInt16.max) + 1)
    poller = clinux_poller()
  }

  deinit {
    unsafe queues.deallocate()
    unsafe polled.deallocate()
    unsafe pending.deallocate()
    unsafe served.deallocate()
    unsafe ready.deallocate()
    unsafe waiting.deallocate()
    unsafe transmit.deallocate()
    unsafe free(injectors)
    unsafe faultSettings.deallocate()
    if poller >= 0 { close(poller) }
  }

  /// Called by the engine to store a queue in an unused slot.
  public func fill(_ slot: UInt16, with queue: consuming PortQueue) {
    precondition(slot < PortTable.capacity, "a slot of the table")
    unsafe (queues + Int(slot)).initialize(to: queue)
  }

  /// Called by the engine to clear a stopped slot.
  public func empty(_ slot: UInt16) {
    precondition(slot < PortTable.capacity, "a slot of the table")
    unsafe (queues + Int(slot)).deinitialize(count: 1)
  }

  /// Returns the slot at an index of the polled list.
  @inline(__always)
  func polledSlot(_ place: Int) -> UInt16 { unsafe polled[place] }

  /// Returns a port's TX slot, `none`, or a worker index tagged with `carrierBit`.
  @inline(__always)
  func slot(for port: PortIndex) -> UInt16 { unsafe transmit[Int(port.number)] }

  /// Sets or clears the worker to which a port's frames are handed off. Worker thread only.
  func setCarrier(_ worker: Int?, of port: PortIndex) {
    unsafe transmit[Int(port.number)] =
      worker.map { PortTable.carrierBit | UInt16($0) } ?? PortTable.none
  }

  /// Makes the worker hold a port's frames, for one port at a time. Worker thread only.
  func startParking(for port: PortIndex) {
    entryBeforeParking = slot(for: port)
    unsafe transmit[Int(port.number)] = PortTable.parking
  }

  /// Returns to the port's former slot or carrier, unless a queue has replaced that carrier.
  func stopParking(for port: PortIndex) {
    guard slot(for: port) == PortTable.parking else { return }
    let former: UInt16 = entryBeforeParking
    unsafe transmit[Int(port.number)] =
      former < PortTable.capacity ? former : sendingSlot(of: port) ?? former
  }

  private func sendingSlot(of port: PortIndex) -> UInt16? {
    for place in 0..<servedCount {
      let queue = unsafe queues + Int(served[place])
      if unsafe queue.pointee.port == port && queue.pointee.capabilities.sends {
        return unsafe served[place]
      }
    }
    return nil
  }

  /// Activates a filled slot. Worker thread only.
  public func start(_ slot: UInt16, memory: inout FrameMemory) {
    let queue = unsafe queues + Int(slot)
    unsafe served[servedCount] = slot
    servedCount += 1
    unsafe queue.pointee.driver.notice(.started(slot: slot), memory: &memory)
    if unsafe queue.pointee.capabilities.receives { poll(slot) }
    if unsafe queue.pointee.capabilities.needsPolling { alwaysPolledCount += 1 }
    if unsafe queue.pointee.driver.bypassesKernel { bypassCount += 1 }
    if case .afXDP = driver(of: slot) { xdpCount += 1 }
    if case .tap = unsafe queue.pointee.hostRole { tapSlot = slot }
    markPending(slot)
    let port = Int(unsafe queue.pointee.port.number)
    let entry: UInt16 = unsafe transmit[port]
    guard unsafe queue.pointee.capabilities.sends, entry >= PortTable.capacity,
      entry != PortTable.parking
    else { return }
    unsafe transmit[port] = slot
  }

  /// Deactivates a slot. Worker thread only.
  func stop(_ slot: UInt16) {
    guard let place = (0..<servedCount).first(where: { unsafe served[$0] == slot }) else { return }
    servedCount -= 1
    unsafe served[place] = served[servedCount]
    if slot == tapSlot { tapSlot = PortTable.none }
    let queue = unsafe queues + Int(slot)
    if unsafe queue.pointee.capabilities.needsPolling { alwaysPolledCount -= 1 }
    if unsafe queue.pointee.driver.bypassesKernel { bypassCount -= 1 }
    if case .afXDP = driver(of: slot) { xdpCount -= 1 }
    if unsafe queue.pointee.isPolled {
      leavePolled((0..<polledCount).first { unsafe polled[$0] == slot } ?? 0)
    } else {
      unwatch(slot)
    }
    if unsafe queue.pointee.isPending {
      leavePending((0..<pendingCount).first { unsafe pending[$0] == slot } ?? 0)
    }
    unsafe queue.pointee.driver.leaveWorker()
    let port = unsafe queue.pointee.port
    guard unsafe transmit[Int(port.number)] == slot else { return }
    unsafe transmit[Int(port.number)] = sendingSlot(of: port) ?? PortTable.none
  }

  private func poll(_ slot: UInt16) {
    unsafe queues[Int(slot)].isPolled = true
    unsafe polled[polledCount] = slot
    polledCount += 1
  }

  private func leavePolled(_ place: Int) {
    unsafe queues[Int(polled[place])].isPolled = false
    polledCount -= 1
    unsafe polled[place] = polled[polledCount]
  }

  private func unwatch(_ slot: UInt16) {
    guard let descriptor = unsafe queues[Int(slot)].capabilities.descriptor else { return }
    _ = clinux_poller_remove(poller, descriptor)
    watchedCount -= 1
  }

  /// Lets this eventfd end `wait`. Returns 0 or -errno. Call before the worker starts.
  func watch(commandEvent: CInt) -> CInt {
    self.commandEvent = commandEvent
    return clinux_poller_add(poller, commandEvent, UInt32(PortTable.none))
  }

  /// Lets a bulk socket that is readable, or each arrival at a doorbell, end `wait`. Returns 0 or
  /// -errno.
  func watch(puntSocket: CInt, as queue: PuntQueue) -> CInt {
    let tag = UInt32(PortTable.capacity + queue.index)
    return queue.isBulk
      ? clinux_poller_add(poller, puntSocket, tag) : clinux_poller_add_edge(poller, puntSocket, tag)
  }

  /// Resumes polling the slots that epoll reports as readable.
  func pollReady(memory: inout FrameMemory) {
    if watchedCount > 0 { takeReady(milliseconds: 0, isWaiting: false, memory: &memory) }
  }

  /// Blocks until a queue, a punt socket or the command event is readable, or the time has passed.
  /// The next iteration then reads only those sockets.
  func wait(milliseconds: CInt, memory: inout FrameMemory) {
    var count: Int = 0
    for place in 0..<polledCount {
      guard let descriptor = unsafe queues[Int(polled[place])].capabilities.descriptor else {
        continue
      }
      unsafe waiting[count] = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
      count &+= 1
    }
    // One system call instead of two, while all frames arrive through the punt path.
    guard count > 0 else { return takeReady(milliseconds: milliseconds, memory: &memory) }
    unsafe waiting[count] = pollfd(fd: poller, events: Int16(POLLIN), revents: 0)
    guard unsafe Glibc.poll(waiting, nfds_t(count &+ 1), milliseconds) > 0 else { return }
    var index: Int = 0
    for place in 0..<polledCount
    where unsafe queues[Int(polled[place])].capabilities.descriptor != nil {
      if unsafe waiting[index].revents != 0 {
        notify(polledSlot(place), of: .readable, memory: &memory)
      }
      index &+= 1
    }
    if unsafe waiting[count].revents != 0 { takeReady(milliseconds: 0, memory: &memory) }
  }

  private func takeReady(milliseconds: CInt, isWaiting: Bool = true, memory: inout FrameMemory) {
    let count: CInt = unsafe clinux_poller_ready(
      poller, ready, CInt(PortTable.readyCountMax), milliseconds)
    for index in 0..<max(Int(count), 0) {
      let slot = UInt16(truncatingIfNeeded: unsafe ready[index])
      if slot == PortTable.none {
        // Only after a wait, because an iteration must follow before the next.
        if isWaiting { clinux_event_clear(commandEvent) }
      } else if slot >= PortTable.capacity {
        puntPath?.recordReadable(PuntQueue(index: Int(slot) &- PortTable.capacity))
      } else {
        unwatch(slot)
        poll(slot)
        notify(slot, of: .polled, memory: &memory)
        notify(slot, of: .readable, memory: &memory)
      }
    }
  }

  private func notify(_ slot: UInt16, of event: QueueEvent, memory: inout FrameMemory) {
    unsafe queues[Int(slot)].driver.notice(event, memory: &memory)
  }

  /// Moves slots that were idle for `settleTicks` to epoll, keeping `polledCountMin` polled.
  ///
  /// Idle UDP sockets always move where the worker has no memif, DPDK or AF_XDP queue to poll, so
  /// that `wait` needs only one system call.
  func settle(at ticks: UInt64, memory: inout FrameMemory) {
    guard ticks &- settledTicks >= PortTable.settleTicks else { return }
    settledTicks = ticks
    var place = polledCount - 1
    while place >= 0 {
      let wasQuiet = unsafe queues[Int(polled[place])].settle()
      var mayMove: Bool = polledCount > PortTable.polledCountMin
      if bypassCount | xdpCount == 0, case .udp = driver(of: polledSlot(place)) { mayMove = true }
      if wasQuiet && mayMove { watch(place, memory: &memory) }
      place -= 1
    }
  }

  /// Sends the periodic `aged` event to all queues.
  func age(memory: inout FrameMemory) {
    for place in 0..<servedCount { notify(unsafe served[place], of: .aged, memory: &memory) }
  }

  /// Moves a polled slot to epoll, if possible.
  private func watch(_ place: Int, memory: inout FrameMemory) {
    let slot = unsafe polled[place]
    guard let descriptor = unsafe queues[Int(slot)].capabilities.descriptor, !hasFaults(slot)
    else { return }
    notify(slot, of: .watched, memory: &memory)
    // Check `isQuiet` after the system call, when frames that raced with enabling interrupts are
    // visible.
    guard clinux_poller_add(poller, descriptor, UInt32(slot)) == 0,
      unsafe queues[Int(slot)].driver.isQuiet
    else {
      _ = clinux_poller_remove(poller, descriptor)
      return notify(slot, of: .polled, memory: &memory)
    }
    leavePolled(place)
    watchedCount += 1
  }

  /// Enables descriptor notifications on all polled slots before sleeping, or disables them
  /// afterwards.
  func setSleeping(_ isSleeping: Bool, memory: inout FrameMemory) {
    for place in 0..<polledCount {
      notify(polledSlot(place), of: isSleeping ? .watched : .polled, memory: &memory)
    }
  }

  /// Whether no polled slot has buffered frames that its descriptor would not signal.
  var isQuiet: Bool {
    (0..<polledCount).allSatisfy { unsafe queues[Int(polledSlot($0))].driver.isQuiet }
  }

  /// The number of slots that stay polled when idle. Polling so few is cheaper than a system call.
  static var polledCountMin: Int { 8 }
  /// The interval between checks for idle slots: over 50 ms on any CPU.
  ///
  /// Measured in time because iterations can be so short that a lightly loaded port would move to
  /// epoll and back for every frame.
  static var settleTicks: UInt64 { 1 << 28 }
  /// The maximum number of events per epoll call.
  private static var readyCountMax: Int { 64 }
}

/// Hot-path accessors that use a slot's queue in place, without copying it.
extension PortTable {
  @inline(__always)
  func port(of slot: UInt16) -> PortIndex { unsafe queues[Int(slot)].port }

  @inline(__always)
  func isUnderlay(_ slot: UInt16) -> Bool {
    if case .underlay = unsafe queues[Int(slot)].kind { true } else { false }
  }

  @inline(__always)
  func frameLengthMax(of slot: UInt16) -> UInt32 { unsafe queues[Int(slot)].frameLengthMax }

  @inline(__always)
  func isIntercepted(_ slot: UInt16) -> Bool { unsafe queues[Int(slot)].isIntercepted }

  @inline(__always)
  func vlanRole(of slot: UInt16) -> VLANRole { unsafe queues[Int(slot)].vlanRole }

  @inline(__always)
  func laneShift(of slot: UInt16) -> Int { Int(unsafe queues[Int(slot)].laneShift) }

  func hostRole(of slot: UInt16) -> PortQueue.HostRole { unsafe queues[Int(slot)].hostRole }

  func driver(of slot: UInt16) -> QueueDriverDispatch { unsafe queues[Int(slot)].driver }

  func losses(of slot: UInt16) -> DriverDropCounter { unsafe queues[Int(slot)].losses }

  /// Receives a batch from an active slot. Worker thread only.
  @inline(__always)
  public func receive(_ slot: UInt16, into batch: inout Batch, memory: inout FrameMemory) {
    guard unsafe queues[Int(slot)].receive(into: &batch, memory: &memory) else { return }
    unsafe queues[Int(slot)].wasBusy = true
    markPending(slot)
  }

  /// Counts received frames that the slot's driver did not count.
  func recordReceived(_ transfer: TransmitCounts, at slot: UInt16) {
    unsafe queues[Int(slot)].recordReceived(transfer)
    // The fault injector releases held frames only while its slot is polled.
    guard hasFaults(slot), unsafe !queues[Int(slot)].isPolled else { return }
    unwatch(slot)
    poll(slot)
  }

  /// Sends a frame through an active slot, or returns a drop reason. Worker thread only.
  @inline(__always)
  public func send(_ frame: Frame, _ slot: UInt16, memory: inout FrameMemory) -> DropReason? {
    markPending(slot)
    return unsafe queues[Int(slot)].send(frame, memory: &memory)
  }

  /// Sends consecutive frames with the same verdict through an active slot and returns their count.
  /// Worker thread only.
  @inline(__always)
  public func send(
    _ batch: inout Batch, from first: Int, _ slot: UInt16, memory: inout FrameMemory
  ) -> Int {
    // Also for a refusal, which a DPDK queue remembers until its flush.
    markPending(slot)
    return unsafe queues[Int(slot)].send(&batch, from: first, memory: &memory)
  }

  /// Sends an unsegmented GSO packet through an active slot. Returns false if the port cannot
  /// accept it.
  func send(
    _ packet: Frame, as offload: GSOMetadata, _ slot: UInt16, memory: inout FrameMemory
  ) -> Bool {
    markPending(slot)
    return unsafe queues[Int(slot)].send(packet, as: offload, memory: &memory)
  }

  @inline(__always)
  func markPending(_ slot: UInt16) {
    guard unsafe !queues[Int(slot)].isPending else { return }
    unsafe queues[Int(slot)].isPending = true
    unsafe pending[pendingCount] = slot
    pendingCount &+= 1
  }

  private func leavePending(_ place: Int) {
    unsafe queues[Int(pending[place])].isPending = false
    pendingCount &-= 1
    unsafe pending[place] = pending[pendingCount]
  }

  /// Flushes all pending slots. Unfinished slots stay pending. Worker thread only.
  @inline(__always)
  public func flushQueues(memory: inout FrameMemory) -> FlushSummary {
    var result = FlushSummary()
    var place = pendingCount &- 1
    while place >= 0 {
      let queue = unsafe queues + Int(pending[place])
      let flush = unsafe queue.pointee.driver.flush(memory: &memory)
      if UInt64(truncatingIfNeeded: flush.calls) | flush.droppedCount != 0 {
        result.wakeups &+= flush.calls
        unsafe queue.pointee.counters.add(
          flush.droppedCount, to: PortCounter.droppedFrames.rawValue)
      }
      result.hasPendingWork = result.hasPendingWork || flush.hasPendingWork
      if !flush.isUnfinished { leavePending(place) }
      place &-= 1
    }
    return result
  }
}

/// The combined result of flushing a worker's queues.
public struct FlushSummary {
  /// The number of TX system calls.
  public var wakeups = 0
  /// Whether a queue needs another flush before the worker may sleep.
  public var hasPendingWork = false
}
