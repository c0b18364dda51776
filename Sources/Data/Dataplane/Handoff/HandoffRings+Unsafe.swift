// SPDX-License-Identifier: Apache-2.0

/// A worker's ends of the handoff rings to and from all other workers.
///
/// Elements are mutated through pointers, because Swift 6.3 fails to compile subscript mutation
/// with the thread sanitizer.
///
/// Proof of safety: both arrays have `peerCount` initialised elements, and `memory`, into which
/// they point, is retained.
@safe
struct HandoffRings: ~Copyable {
  /// The number of other workers.
  private let peerCount: Int
  private let worker: Int
  private let memory: HandoffMemory?
  private let senders: UnsafeMutablePointer<HandoffSender>
  private let receivers: UnsafeMutablePointer<HandoffReceiver>
  /// Signals which incoming rings have new frames. Nil for a single worker.
  private let doorbell: HandoffDoorbell?
  /// A bit for each sender with unpublished frames.
  private var unpublished: UInt64 = 0

  /// Creates the empty set of rings for a single-worker engine.
  init() {
    peerCount = 0
    worker = 0
    memory = nil
    doorbell = nil
    unsafe senders = .allocate(capacity: 0)
    unsafe receivers = .allocate(capacity: 0)
  }

  /// Call once per worker. `wakeEvents` holds each worker's wakeup eventfd.
  init(worker: Int, memory: HandoffMemory, wakeEvents: [CInt]) {
    peerCount = memory.workerCount - 1
    self.worker = worker
    self.memory = memory
    doorbell = memory.doorbell(of: worker)
    unsafe senders = .allocate(capacity: peerCount)
    unsafe receivers = .allocate(capacity: peerCount)
    for place in 0..<peerCount {
      let other = place < worker ? place : place + 1
      unsafe (senders + place).initialize(
        to: memory.sender(from: worker, to: other, wakeEvent: wakeEvents[other]))
      unsafe (receivers + place).initialize(to: memory.receiver(from: other, to: worker))
    }
  }

  deinit {
    unsafe senders.deinitialize(count: peerCount)
    unsafe receivers.deinitialize(count: peerCount)
    unsafe senders.deallocate()
    unsafe receivers.deallocate()
  }

  /// Copies a frame to another worker's ring. Returns false if the ring is full or does not exist.
  mutating func send(
    _ frame: Frame, to other: Int, port: UInt16, from frames: borrowing FrameMemory
  ) -> Bool {
    let place = other < worker ? other : other - 1
    guard place >= 0 && place < peerCount else { return false }
    unpublished |= 1 &<< UInt64(place)
    let sender = unsafe senders + place
    return unsafe sender.pointee.append(frame, to: port, from: frames)
  }

  /// Makes the sent frames visible to their receivers.
  @inline(__always)
  mutating func publish() { if unpublished != 0 { publishPending() } }

  @inline(never)
  private mutating func publishPending() {
    while unpublished != 0 {
      let sender = unsafe senders + unpublished.trailingZeroBitCount
      unpublished &= unpublished &- 1
      unsafe sender.pointee.publish()
    }
  }

  /// Marks the frames that this worker has handed off so far.
  mutating func setBarriers() {
    for place in 0..<peerCount { unsafe (senders + place).pointee.setBarrier() }
  }

  /// Whether the other workers have taken all marked frames.
  mutating func hasPassedBarriers() -> Bool {
    for place in 0..<peerCount where unsafe !(senders + place).pointee.hasPassedBarrier() {
      return false
    }
    return true
  }

  var hasFrames: Bool { doorbell?.isRung ?? false }

  /// Returns a bit for the index of each peer that has sent frames. Call `release` for each.
  func takeReadyPeers() -> UInt64 { doorbell?.take() ?? 0 }

  /// Dequeues a frame from the peer with index `place`.
  mutating func next(at place: Int, into frames: inout FrameMemory) -> HandoffFrame? {
    let receiver = unsafe receivers + place
    return unsafe receiver.pointee.next(into: &frames)
  }

  /// Returns the consumed ring entries to the peer with index `place`.
  mutating func release(at place: Int) {
    let receiver = unsafe receivers + place
    if unsafe receiver.pointee.release() { _ = doorbell?.ring(place) }
  }

  /// Announces to all senders that this worker will sleep. Returns false if frames are pending.
  func enterSleep() -> Bool { doorbell?.enterSleep() ?? true }

  func wakeUp() { doorbell?.wakeUp() }
}
