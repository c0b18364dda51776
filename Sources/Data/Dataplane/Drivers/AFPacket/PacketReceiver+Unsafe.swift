// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Wire

/// What one packet socket received, and how it becomes frames that the stages know.
///
/// A message is a frame of any port, with the port's mark beside it. It may lack its checksum,
/// which is finished while it is copied into chunks, or be a GSO packet. That stays whole if all of
/// its segments would be judged alike, and its data stay in the buffer; otherwise it is cut here.
///
/// Proof of safety: `buffers` has `messageCountMax` times `stride` bytes, and the headroom of
/// `BorrowedBuffer` before them, and `messages` as many entries, as long as this value lives; the
/// kernel tells at most what a buffer holds. All else goes through spans.
@safe
struct PacketReceiver: ~Copyable {
  private static var messageCountMax: Int { 32 }
  /// Messages of one call after large ones, so that they are still in the cache when they are cut.
  private static var largeCountMax: Int { 4 }
  /// Room for the longest frame; no multiple of a page, so that buffers share no sets of the cache.
  private static var stride: Int { (1 << 16) &+ 192 }
  /// Looks that found nothing, after which only every fourth breath looks.
  private static var emptyReadsMax: UInt32 { 16 }

  let descriptor: CInt
  /// Whether its frames are the underlay's, whose checksums of UDP no stage reads.
  private let isUnderlay: Bool
  /// Where it tells how far it is, if it is at the punt path.
  private let backlogs: PuntBacklogs?
  private let buffers: UnsafeMutablePointer<UInt8>
  private let messages: UnsafeMutablePointer<clinux_received_segment>
  private var messageCount: Int = 0
  /// The message that is next, and its segment.
  private var message: Int = 0
  private var segment: Int = 0
  /// Messages that `recordSent` has seen, and the last one's mark until that is told; else 0.
  private var sentCount: Int = 0
  private var sentMark: UInt32 = 0
  private var wasLarge: Bool = false
  private var emptyReads: UInt32 = 0

  init(descriptor: CInt, isUnderlay: Bool, backlogs: PuntBacklogs? = nil) {
    self.descriptor = descriptor
    self.backlogs = backlogs
    self.isUnderlay = isUnderlay
    let length: Int = BorrowedBuffer.headroom + Self.messageCountMax * Self.stride
    unsafe buffers =
      UnsafeMutablePointer<UInt8>.allocate(capacity: length) + BorrowedBuffer.headroom
    unsafe messages = .allocate(capacity: Self.messageCountMax)
  }

  deinit {
    unsafe (buffers - BorrowedBuffer.headroom).deallocate()
    unsafe messages.deallocate()
  }

  /// Asks the socket for more, if all was drawn.
  ///
  /// While other ports keep the worker busy a silent socket is asked more seldom yet: a call costs
  /// as much as ten of their frames. Due once in a breath, so that all that was drawn has left.
  mutating func refill(isWorkerBusy: Bool = false) {
    while sentCount < message {
      recordSent(before: unsafe messages[sentCount].mark)
      sentCount &+= 1
    }
    guard message == messageCount else { return }
    emptyReads &+= 1
    guard emptyReads <= Self.emptyReadsMax || emptyReads & (isWorkerBusy ? 31 : 3) == 0 else {
      return
    }
    let wanted = wasLarge || emptyReads > 1 ? Self.largeCountMax : Self.messageCountMax
    let count = unsafe clinux_receive_segments(
      descriptor, buffers, Self.stride, messages, UInt32(truncatingIfNeeded: wanted))
    guard count > 0 else { return recordSent(before: 0) }
    (message, messageCount, wasLarge, emptyReads) = (0, min(Int(count), wanted), false, 0)
    sentCount = 0
  }

  /// Tells a mark once another one or none follows: segments of a packet that the kernel has cut
  /// all have the same.
  private mutating func recordSent(before mark: UInt32) {
    guard mark != sentMark else { return }
    // The underlay's encrypted packets have no position, and nothing waits for them.
    if sentMark >> 12 != 0 { backlogs?.recordSent(sentMark) }
    sentMark = mark
  }

  /// Has the next `refill` look.
  mutating func wake() { emptyReads = 0 }

  /// Whether all was drawn that the socket gave.
  var isEmpty: Bool { message == messageCount }

  /// The port of the next frame; nil if there is none.
  var nextPort: PortIndex? {
    message < messageCount ? PortIndex(mark: unsafe messages[message].mark) : nil
  }

  /// Fills the batch with the next frames, as long as they are of one port; returns their bytes.
  mutating func draw(
    into batch: inout Batch, memory: inout FrameMemory, losses: LossCounter
  ) -> UInt64 {
    let (port, first) = (nextPort, message)
    batch.count = 0
    while port != nil, nextPort == port, batch.count < Batch.capacity, case nil = batch.offload {
      let current = unsafe messages[message]
      let buffer = unsafe BorrowedBuffer(
        start: buffers + message &* Self.stride, count: min(Int(current.length), Self.stride))
      guard draw(buffer, current.offloads, &batch, &memory, losses) else { break }
      message &+= 1
    }
    if message > first { backlogs?.recordConsumed(unsafe messages[message &- 1].mark) }
    var bytes: UInt64 = 0
    for row in batch.rows { bytes &+= UInt64(batch.frames[row].length) }
    return bytes
  }

  /// Draws a message with its `virtio_net_hdr`; false if some of it is left for the next batch.
  mutating func draw(
    _ buffer: BorrowedBuffer, _ header: clinux_offloads, _ batch: inout Batch,
    _ memory: inout FrameMemory, _ losses: LossCounter
  ) -> Bool {
    let bytes: Span<UInt8> = buffer.bytes(0..<buffer.count)
    guard header.kind != 0 else {
      Self.receiveFrame(bytes, header, &batch, &memory, losses)
      return true
    }
    wasLarge = true
    let plain = SegmentLayout(plain: bytes)
    // What a NIC has joined comes with its checksums verified, and without their place.
    let layout =
      header.flags & 1 == 0
      ? plain
      : SegmentLayout(
        bytes, transport: Int(header.checksum_start), isUDP: header.kind == CLINUX_SEGMENTS_UDP)
    guard let layout,
      var offload = GSOMetadata(layout, segmentSize: Int(header.size), packetLength: bytes.count)
    else {
      losses.add(1, .piecesMissing)
      return true
    }
    // Behind other headers than the stages read, each segment could be something else to them.
    guard layout.isUDP || !isUnderlay, layout == plain, offload.mayStayWhole else {
      return cut(bytes, offload, &batch, &memory, losses)
    }
    guard batch.count == 0 else { return false }
    guard let packet = memory.takeChain(length: bytes.count) else {
      losses.add(offload.segmentCount, .noFrameForCopy)
      return true
    }
    // The stages read whole words, also behind the headers.
    memory.scatter(bytes.extracting(first: layout.headerLength &+ 64), into: packet, at: 0)
    offload.borrowed = BorrowedPayload(
      buffer: buffer, start: layout.headerLength, stride: offload.segmentSize)
    batch.append(packet)
    batch.offload = offload
    return true
  }

  /// Draws a frame that stands for itself.
  private static func receiveFrame(
    _ bytes: Span<UInt8>, _ header: clinux_offloads, _ batch: inout Batch,
    _ memory: inout FrameMemory, _ losses: LossCounter
  ) {
    let (isOpen, start) = (header.flags & 1 != 0, Int(header.checksum_start))
    let place = start &+ Int(header.checksum_offset)
    guard 1...Frame.lengthMax ~= bytes.count,
      !isOpen || place &+ 2 <= min(bytes.count, Int(Frame.surelyWholeLengthMax))
    else { return losses.add(1, .piecesMissing) }
    guard let frame = memory.takeChain(length: bytes.count) else {
      return losses.add(1, .noFrameForCopy)
    }
    memory.scatter(bytes, into: frame, at: 0)
    batch.append(frame)
    guard isOpen else { return }
    var head = memory.mutableBytes(at: frame.address, length: place &+ 2)
    head.store(finishedChecksum(of: longSum(bytes.extracting(droppingFirst: start))), at: place)
  }

  /// Draws the segments of a GSO packet; false if the batch is full before its end.
  private mutating func cut(
    _ bytes: Span<UInt8>, _ offload: GSOMetadata, _ batch: inout Batch, _ memory: inout FrameMemory,
    _ losses: LossCounter
  ) -> Bool {
    while segment < offload.segmentCount {
      guard batch.count < Batch.capacity else { return false }
      if let frame = memory.segment(segment, of: bytes, offload, isSummed: !isUnderlay) {
        batch.append(frame)
      } else {
        losses.add(1, .noFrameForCopy)
      }
      segment &+= 1
    }
    segment = 0
    return true
  }
}
