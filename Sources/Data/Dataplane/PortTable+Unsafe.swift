// SPDX-License-Identifier: Apache-2.0

internal import CLinux
public import Forwarding
internal import Glibc
internal import Telemetry

/// The queues a worker serves, in slots that never move.
///
/// The engine fills a slot, then tells the worker by command; the worker empties its hands of it,
/// then tells the engine by the command's completion. So each slot has one owner at any time, and
/// the worker's loop allocates nothing when a port comes or goes.
///
/// The worker keeps two lists of the slots it serves. It looks at those that are
/// polled; the kernel tells it, through `poller`, when one of the others has something. What is
/// pending is flushed when the breath ends. So a breath costs nothing for the
/// ports that are silent, however many there are.
///
/// Proof of safety: all arrays have `capacity` elements and live as long as this value, which the
/// worker and the engine both hold on to until the thread has ended; slots are checked against
/// `capacity`, and a slot is on a list at most once, which its queue's marks say; the hand-over
/// above keeps the two sides off one slot.
@safe
public final class PortTable: @unchecked Sendable {
  /// Slots.
  public static let capacity = 2048

  /// No slot.
  static let none: UInt16 = .max
  /// Set in what stands for a port whose frames another worker carries; that worker's number is in
  /// the low bits.
  static let carrierBit: UInt16 = 0x8000
  /// In the place of that number: the port's link is down.
  static let noCarrier: UInt16 = 0x7FFE

  let queues: UnsafeMutablePointer<PortQueue>
  // Only the worker touches the lists and what follows from them.
  private let polled: UnsafeMutablePointer<UInt16>
  /// Slots that a breath looks at.
  private(set) var polledCount = 0
  private let pending: UnsafeMutablePointer<UInt16>
  private(set) var pendingCount = 0
  private let served: UnsafeMutablePointer<UInt16>
  private var servedCount = 0
  /// Slots that the kernel watches for us.
  private(set) var watchedCount = 0
  /// Slots that are served and need polling; the worker sleeps only without any.
  private(set) var restlessCount = 0
  /// When slots were last left to the kernel's watch.
  private var settledTicks: UInt64 = 0
  /// Becomes readable when a watched slot has something; or negative, and everything is polled.
  let poller: CInt
  private let ready: UnsafeMutablePointer<UInt32>
  /// Written by the engine before the command `startPuntPath`, and read by the worker in it.
  var puntPath: PuntReader?
  /// The slot of the underlay's tap, or `none`.
  private(set) var tapSlot: UInt16 = PortTable.none
  /// By port: the slot to send through, or who carries its frames.
  private let transmit: UnsafeMutablePointer<UInt16>
  // By slot, untouched in those without faults; see Faults/.
  let injectors: UnsafeMutablePointer<FaultInjector>
  let faultSettings: UnsafeMutablePointer<FaultSettings>

  /// A table without ports.
  public init() {
    unsafe queues = .allocate(capacity: PortTable.capacity)
    unsafe polled = .allocate(capacity: PortTable.capacity)
    unsafe pending = .allocate(capacity: PortTable.capacity)
    unsafe served = .allocate(capacity: PortTable.capacity)
    unsafe ready = .allocate(capacity: PortTable.readyCountMax)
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
    unsafe transmit.deallocate()
    unsafe free(injectors)
    unsafe faultSettings.deallocate()
    if poller >= 0 { close(poller) }
  }

  /// Puts a queue into a slot nobody serves.
  ///
  /// The engine's side.
  public func fill(_ slot: UInt16, with queue: consuming PortQueue) {
    precondition(slot < PortTable.capacity, "a slot of the table")
    unsafe (queues + Int(slot)).initialize(to: queue)
  }

  /// Takes the queue out of a slot nobody serves any more.
  ///
  /// The engine's side.
  public func empty(_ slot: UInt16) {
    precondition(slot < PortTable.capacity, "a slot of the table")
    unsafe (queues + Int(slot)).deinitialize(count: 1)
  }

  /// A polled slot, to receive from it.
  @inline(__always)
  func polledSlot(_ place: Int) -> UInt16 { unsafe polled[place] }

  /// The slot to send through to a port, `none`, or a carrier.
  @inline(__always)
  func slot(for port: PortIndex) -> UInt16 { unsafe transmit[Int(port.number)] }

  /// Has another worker carry what goes to a port that has no queue here, or nobody (`nil`).
  ///
  /// The worker's side.
  func setCarrier(_ worker: Int?, of port: PortIndex) {
    unsafe transmit[Int(port.number)] =
      worker.map { PortTable.carrierBit | UInt16($0) } ?? PortTable.none
  }

  /// Starts serving a filled slot.
  ///
  /// The worker's side.
  public func start(_ slot: UInt16, memory: inout FrameMemory) {
    let queue = unsafe queues + Int(slot)
    unsafe served[servedCount] = slot
    servedCount += 1
    unsafe queue.pointee.driver.notice(.started(slot: slot), memory: &memory)
    if unsafe queue.pointee.capabilities.receives { poll(slot) }
    if unsafe queue.pointee.capabilities.needsPolling { restlessCount += 1 }
    if case .tap = unsafe queue.pointee.hostRole { tapSlot = slot }
    markPending(slot)
    let port = Int(unsafe queue.pointee.port.number)
    guard unsafe queue.pointee.capabilities.sends && transmit[port] >= PortTable.capacity else {
      return
    }
    unsafe transmit[port] = slot
  }

  /// Stops serving a slot.
  ///
  /// The worker's side.
  func stop(_ slot: UInt16) {
    guard let place = (0..<servedCount).first(where: { unsafe served[$0] == slot }) else { return }
    servedCount -= 1
    unsafe served[place] = served[servedCount]
    if slot == tapSlot { tapSlot = PortTable.none }
    let queue = unsafe queues + Int(slot)
    if unsafe queue.pointee.capabilities.needsPolling { restlessCount -= 1 }
    if unsafe queue.pointee.isPolled {
      leavePolled((0..<polledCount).first { unsafe polled[$0] == slot } ?? 0)
    } else {
      unwatch(slot)
    }
    if unsafe queue.pointee.isPending {
      leavePending((0..<pendingCount).first { unsafe pending[$0] == slot } ?? 0)
    }
    let port = unsafe queue.pointee.port
    guard unsafe transmit[Int(port.number)] == slot else { return }
    let other = (0..<servedCount).first {
      let queue = unsafe queues + Int(served[$0])
      return unsafe queue.pointee.port == port && queue.pointee.capabilities.sends
    }
    unsafe transmit[Int(port.number)] = other.map { unsafe served[$0] } ?? PortTable.none
  }

  /// Has a breath look at the slot.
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

  /// Polls the slots again of which the kernel says that something has come.
  func pollReady(memory: inout FrameMemory) {
    guard watchedCount > 0 else { return }
    let count = unsafe clinux_poller_ready(poller, ready, CInt(PortTable.readyCountMax))
    for index in 0..<max(Int(count), 0) {
      let slot = UInt16(truncatingIfNeeded: unsafe ready[index])
      // The punt path only wakes the worker, which reads it in every breath.
      guard slot != PortTable.none else { continue }
      unwatch(slot)
      poll(slot)
      notify(slot, of: .polled, memory: &memory)
    }
  }

  private func notify(_ slot: UInt16, of event: QueueEvent, memory: inout FrameMemory) {
    unsafe queues[Int(slot)].driver.notice(event, memory: &memory)
  }

  /// Leaves slots to the kernel's watch that received nothing for `settleTicks`, but for a few;
  /// `ticks` is the time.
  func settle(at ticks: UInt64, memory: inout FrameMemory) {
    guard ticks &- settledTicks >= PortTable.settleTicks else { return }
    settledTicks = ticks
    var place = polledCount - 1
    while place >= 0 {
      let wasQuiet = unsafe queues[Int(polled[place])].settle()
      if wasQuiet && polledCount > PortTable.polledCountMin { watch(place, memory: &memory) }
      place -= 1
    }
  }

  /// Tells all queues that seconds have passed.
  func age(memory: inout FrameMemory) {
    for place in 0..<servedCount { notify(unsafe served[place], of: .aged, memory: &memory) }
  }

  /// Leaves a polled slot to the kernel's watch, if it can be.
  private func watch(_ place: Int, memory: inout FrameMemory) {
    let slot = unsafe polled[place]
    guard let descriptor = unsafe queues[Int(slot)].capabilities.descriptor, !hasFaults(slot)
    else { return }
    notify(slot, of: .watched, memory: &memory)
    // After the call, by when a sender that did not see the request for interrupts has been seen.
    guard clinux_poller_add(poller, descriptor, UInt32(slot)) == 0,
      unsafe queues[Int(slot)].driver.isQuiet
    else {
      _ = clinux_poller_remove(poller, descriptor)
      return notify(slot, of: .polled, memory: &memory)
    }
    leavePolled(place)
    watchedCount += 1
  }

  /// Has the polled slots tell of frames by their descriptors, or no longer.
  func setSleeping(_ isSleeping: Bool, memory: inout FrameMemory) {
    for place in 0..<polledCount {
      notify(polledSlot(place), of: isSleeping ? .watched : .polled, memory: &memory)
    }
  }

  /// Whether no polled slot has a frame that its descriptor does not tell of.
  var isQuiet: Bool {
    (0..<polledCount).allSatisfy { unsafe queues[Int(polledSlot($0))].driver.isQuiet }
  }

  /// Slots that stay polled even when they are silent: looking at so few costs less than a call.
  static var polledCountMin: Int { 8 }
  /// Between two looks at which slots are silent: more than 50 ms on all processors there are.
  ///
  /// Not breaths, which may be so short that a port with some frames each millisecond would be left
  /// to the kernel, and taken back, for each of them.
  static var settleTicks: UInt64 { 1 << 28 }
  /// Slots that come back from the kernel's watch at a time.
  private static var readyCountMax: Int { 64 }
}

/// What a breath does with a slot, by number: the queue behind it never moves and is never copied.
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

  func hostRole(of slot: UInt16) -> PortQueue.HostRole { unsafe queues[Int(slot)].hostRole }

  func driver(of slot: UInt16) -> QueueDriver { unsafe queues[Int(slot)].driver }

  func losses(of slot: UInt16) -> LossCounter { unsafe queues[Int(slot)].losses }

  /// Draws a batch from a slot that is served.
  ///
  /// The worker's side.
  @inline(__always)
  public func receive(_ slot: UInt16, into batch: inout Batch, memory: inout FrameMemory) {
    guard unsafe queues[Int(slot)].receive(into: &batch, memory: &memory) else { return }
    unsafe queues[Int(slot)].wasBusy = true
    markPending(slot)
  }

  /// Counts frames of a slot that is served, which its driver has not counted.
  func recordReceived(_ transfer: TransmitCounts, at slot: UInt16) {
    unsafe queues[Int(slot)].recordReceived(transfer)
    // A frame that a fault keeps goes on in a breath that looks at its port.
    guard hasFaults(slot), unsafe !queues[Int(slot)].isPolled else { return }
    unwatch(slot)
    poll(slot)
  }

  /// Sends a frame through a slot that is served, or says why not.
  ///
  /// The worker's side.
  @inline(__always)
  public func send(_ frame: Frame, _ slot: UInt16, memory: inout FrameMemory) -> DropReason? {
    if let reason = unsafe queues[Int(slot)].send(frame, memory: &memory) { return reason }
    markPending(slot)
    return nil
  }

  /// Sends the frames from row `first` on that go the same way through a slot that is served;
  /// returns how many it took.
  ///
  /// The worker's side.
  @inline(__always)
  public func send(
    _ batch: inout Batch, from first: Int, _ slot: UInt16, memory: inout FrameMemory
  ) -> Int {
    let count = unsafe queues[Int(slot)].send(&batch, from: first, memory: &memory)
    if count > 0 { markPending(slot) }
    return count
  }

  /// Sends a GSO packet in one piece through a slot that is served; false if it cannot take it so.
  func send(
    _ packet: Frame, as offload: GSOMetadata, _ slot: UInt16, memory: inout FrameMemory
  ) -> Bool {
    markPending(slot)
    return unsafe queues[Int(slot)].send(packet, as: offload, memory: &memory)
  }

  @inline(__always)
  private func markPending(_ slot: UInt16) {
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

  /// Flushes every pending slot.
  ///
  /// Those that are finished are pending no more. The worker's side.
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
      result.isOwing = result.isOwing || flush.isOwing
      if !flush.isUnfinished { leavePending(place) }
      place &-= 1
    }
    return result
  }

  /// Writes what a sleeping worker waits for: `first`, the poller and every polled socket.
  ///
  /// Returns how many.
  func fill(_ waiting: UnsafeMutableBufferPointer<pollfd>, first: CInt) -> Int {
    unsafe waiting[0] = pollfd(fd: first, events: Int16(POLLIN), revents: 0)
    unsafe waiting[1] = pollfd(fd: poller, events: Int16(POLLIN), revents: 0)
    var count = 2
    for place in 0..<polledCount {
      let slot = Int(polledSlot(place))
      guard let descriptor = unsafe queues[slot].capabilities.descriptor else { continue }
      unsafe waiting[count] = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
      count += 1
    }
    return count
  }
}

/// What came of flushing all queues.
public struct FlushSummary {
  /// System calls that made the kernel send.
  public var wakeups = 0
  /// Some queue has to be flushed again before the worker may sleep.
  public var isOwing = false
}
