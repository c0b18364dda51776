// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding

/// Reads an AF_PACKET socket and converts its messages into frames.
///
/// A message's skb mark identifies its port.
///
/// Proof of safety: for the lifetime of this value, `buffers` holds `messageCountMax * stride`
/// bytes preceded by `BorrowedBuffer.headroom`, and `messages` holds `messageCountMax` entries.
/// Reported lengths are capped at the buffer size. All other access uses spans.
@safe
struct AFPacketReceiver: ~Copyable {
  private static var messageCountMax: Int { 32 }
  /// Messages per read after a GSO packet; small, so that they are still cached when segmented.
  private static var largeCountMax: Int { 4 }
  /// Fits the largest packet. Not a multiple of the page size, to avoid cache set conflicts.
  private static var stride: Int { (1 << 16) &+ 192 }
  /// The shortest frame that is taken for a segment with others behind it: TCP's default MSS.
  private static var segmentLengthMin: UInt32 { 536 }
  /// Consecutive empty reads after which a VLAN's socket is read only every fourth iteration.
  private static var emptyReadsMax: UInt32 { 16 }

  let descriptor: CInt
  private var decoder: PacketDecoder
  /// Nil unless tc programs redirect frames here.
  var progress: PuntProgress?
  /// The receive buffers: `stride` bytes for each element of `messages`.
  private let buffers: UnsafeMutablePointer<UInt8>
  private let messages: UnsafeMutablePointer<clinux_received_segment>
  private var messageCount: Int = 0
  /// The index in `messages` of the next message to convert.
  private var message: Int = 0
  /// The number of messages whose progress was recorded as sent.
  private var sentCount: Int = 0
  /// The position up to which frames must be forwarded before a `BucketMove` can go on.
  private var barrier: UInt64?
  /// Whether the last read returned a GSO packet.
  private var wasLarge: Bool = false
  /// Whether the socket may hold more messages: the last `recvmmsg` filled all its buffers, or
  /// the kernel may still be queueing the other segments of a GSO packet.
  private var mayHaveMore: Bool = false
  /// Polls since data was last read, including that poll; 0 after `wake`.
  private var emptyReads: UInt32 = 0

  init(descriptor: CInt, isUnderlay: Bool, backlogs: PuntBacklogs? = nil) {
    self.descriptor = descriptor
    progress = backlogs.map(PuntProgress.init)
    decoder = PacketDecoder(isUnderlay: isUnderlay)
    let length: Int = BorrowedBuffer.headroom + Self.messageCountMax * Self.stride
    unsafe buffers =
      UnsafeMutablePointer<UInt8>.allocate(capacity: length) + BorrowedBuffer.headroom
    unsafe messages = .allocate(capacity: Self.messageCountMax)
  }

  deinit {
    unsafe (buffers - BorrowedBuffer.headroom).deallocate()
    unsafe messages.deallocate()
  }

  /// Reads the socket once all buffered messages are consumed. Returns whether messages arrived.
  ///
  /// Call once per iteration, so that consumed frames have been sent.
  @discardableResult
  mutating func refill() -> Bool {
    recordConsumedAsSent()
    guard isEmpty, isReadDue() else { return false }
    // Each offered buffer costs time, even if it stays empty.
    let wanted: Int = wasLarge || emptyReads != 2 ? Self.largeCountMax : Self.messageCountMax
    let count = unsafe clinux_receive_segments(
      descriptor, buffers, Self.stride, messages, UInt32(truncatingIfNeeded: wanted))
    (message, sentCount, messageCount) = (0, 0, min(max(Int(count), 0), wanted))
    for index in 0..<messageCount { progress?.recordRead(unsafe messages[index].mark) }
    mayHaveMore = messageCount == wanted
    if let end: UInt64 = barrier, !mayHaveMore || progress?.backlogs.drawn ?? 0 > end {
      barrier = nil
    }
    guard messageCount > 0 else { return false }
    (wasLarge, emptyReads) = (false, 1)
    let last: clinux_received_segment = unsafe messages[messageCount &- 1]
    if last.offloads.kind == 0, last.mark != 0, last.length >= Self.segmentLengthMin {
      mayHaveMore = true
    }
    return true
  }

  /// A system call costs as much as ten frames, so a socket that is probably empty is rarely read.
  /// Positions reveal nearly all arrivals in a punt queue.
  private mutating func isReadDue() -> Bool {
    defer { emptyReads &+= 1 }
    guard let progress else { return emptyReads <= Self.emptyReadsMax || emptyReads & 3 == 0 }
    return mayHaveMore || progress.backlogs.length > 0 || emptyReads & 255 == 0
  }

  private mutating func recordConsumedAsSent() {
    while sentCount < message {
      progress?.recordSent(before: unsafe messages[sentCount].mark)
      sentCount &+= 1
    }
    if isDrained { progress?.recordSent(before: 0) }
  }

  /// Makes `hasPassedBarrier` false until all frames that are now in the socket have been drawn.
  mutating func setBarrier() {
    barrier = progress?.backlogs.punted
    wake()
  }

  var hasPassedBarrier: Bool { barrier == nil && isEmpty }

  /// Prepares for a sleep: the socket is read only rarely until `wake`. Call between iterations.
  mutating func park() {
    guard isDrained else { return }
    recordConsumedAsSent()
    emptyReads = Self.emptyReadsMax &+ 1
  }

  /// Forces the next `refill` to read the socket.
  mutating func wake() { emptyReads = 0 }

  var isEmpty: Bool { message == messageCount }

  /// Whether the last read has left no known frame in the socket, and its messages are consumed.
  var isDrained: Bool { isEmpty && !mayHaveMore }

  /// The ingress port of the next buffered frame, if any.
  var nextPort: PortIndex? {
    message < messageCount ? PortIndex(mark: unsafe messages[message].mark) : nil
  }

  /// Fills the batch with consecutive frames of one port. Returns their byte count.
  mutating func draw(
    into batch: inout Batch, memory: inout FrameMemory, losses: DriverDropCounter
  ) -> UInt64 {
    let port: PortIndex? = nextPort
    batch.count = 0
    while port != nil, nextPort == port, batch.count < Batch.capacity, case nil = batch.offload {
      let current = unsafe messages[message]
      let buffer = unsafe BorrowedBuffer(
        start: buffers + message &* Self.stride, count: min(Int(current.length), Self.stride))
      if current.offloads.kind != 0 { wasLarge = true }
      guard decoder.draw(buffer, current.offloads, &batch, &memory, losses) else { break }
      message &+= 1
    }
    return batch.countBytes()
  }
}
