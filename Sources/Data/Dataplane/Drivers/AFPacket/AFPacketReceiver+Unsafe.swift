// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Wire

/// Reads an AF_PACKET socket and converts its messages into frames.
///
/// A message's skb mark identifies its port. Partial checksums are completed during the copy into
/// chunks. A GSO packet is kept whole, with its payload in the receive buffer, if all its segments
/// would get the same verdict; otherwise it is segmented here.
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
  /// Consecutive empty reads after which the socket is polled only every fourth iteration.
  private static var emptyReadsMax: UInt32 { 16 }

  let descriptor: CInt
  /// Whether this is the underlay's socket, whose UDP checksums no stage verifies.
  private let isUnderlay: Bool
  /// Publishes read progress to the tc programs that redirect frames here; nil without them.
  private let backlogs: PuntBacklogs?
  /// The receive buffers: `stride` bytes for each element of `messages`.
  private let buffers: UnsafeMutablePointer<UInt8>
  private let messages: UnsafeMutablePointer<clinux_received_segment>
  private var messageCount: Int = 0
  /// The index in `messages` of the next message to convert.
  private var message: Int = 0
  /// The index of that message's next GSO segment.
  private var segment: Int = 0
  /// The number of messages whose progress was recorded for `backlogs`.
  private var sentCount: Int = 0
  /// The last skb mark not yet published to `backlogs`, or 0 if none.
  private var sentMark: UInt32 = 0
  /// Whether the last read returned a GSO packet.
  private var wasLarge: Bool = false
  /// Whether the socket may hold more messages: the last `recvmmsg` filled all its buffers, or
  /// the kernel may still be queueing the other segments of a GSO packet.
  private var mayHaveMore: Bool = false
  /// Polls since data was last read; the socket is read less often as this grows.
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

  /// Reads the socket once all buffered messages are consumed.
  ///
  /// An idle socket is polled even less often while the worker is busy, because a system call costs
  /// as much as ten frames. Call once per iteration, so that consumed frames have been sent.
  mutating func refill(isWorkerBusy: Bool = false) {
    recordConsumedAsSent()
    guard message == messageCount else { return }
    emptyReads &+= 1
    guard emptyReads <= Self.emptyReadsMax || emptyReads & (isWorkerBusy ? 31 : 3) == 0 else {
      return
    }
    let wanted = wasLarge || emptyReads > 1 ? Self.largeCountMax : Self.messageCountMax
    let count = unsafe clinux_receive_segments(
      descriptor, buffers, Self.stride, messages, UInt32(truncatingIfNeeded: wanted))
    mayHaveMore = false
    guard count > 0 else { return recordSent(before: 0) }
    (message, messageCount, wasLarge, emptyReads) = (0, min(Int(count), wanted), false, 0)
    sentCount = 0
    let last: clinux_received_segment = unsafe messages[messageCount &- 1]
    mayHaveMore =
      messageCount == wanted
      || (last.offloads.kind == 0 && last.mark >> 12 != 0 && last.length >= Self.segmentLengthMin)
  }

  private mutating func recordConsumedAsSent() {
    while sentCount < message {
      recordSent(before: unsafe messages[sentCount].mark)
      sentCount &+= 1
    }
  }

  /// Publishes a mark only once it changes, because all segments of a kernel-segmented packet share
  /// one mark.
  private mutating func recordSent(before mark: UInt32) {
    guard mark != sentMark else { return }
    // Encrypted underlay packets carry no backlog position, and nothing waits for them.
    if sentMark >> 12 != 0 { backlogs?.recordSent(sentMark) }
    sentMark = mark
  }

  /// Prepares for a sleep: the socket is read only rarely until `wake`. Call between iterations.
  mutating func park() {
    guard isDrained else { return }
    recordConsumedAsSent()
    recordSent(before: 0)
    emptyReads = Self.emptyReadsMax
  }

  /// Reads the socket as rarely as an idle one, until it has data again.
  mutating func slowDown() { emptyReads = max(emptyReads, Self.emptyReadsMax) }

  /// Forces the next `refill` to read the socket.
  mutating func wake() { emptyReads = 0 }

  var isEmpty: Bool { message == messageCount }

  /// Whether the last read has emptied the socket, and its messages are consumed.
  var isDrained: Bool { isEmpty && !mayHaveMore }

  /// The ingress port of the next buffered frame, if any.
  var nextPort: PortIndex? {
    message < messageCount ? PortIndex(mark: unsafe messages[message].mark) : nil
  }

  /// Fills the batch with consecutive frames of one port. Returns their byte count.
  mutating func draw(
    into batch: inout Batch, memory: inout FrameMemory, losses: DriverDropCounter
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

  /// Adds a message to the batch according to its `virtio_net_hdr`. Returns false if part of it is
  /// left for the next batch.
  mutating func draw(
    _ buffer: BorrowedBuffer, _ header: clinux_offloads, _ batch: inout Batch,
    _ memory: inout FrameMemory, _ losses: DriverDropCounter
  ) -> Bool {
    let bytes: Span<UInt8> = buffer.bytes(0..<buffer.count)
    guard header.kind != 0 else {
      Self.receiveFrame(bytes, header, &batch, &memory, losses)
      return true
    }
    wasLarge = true
    let plain = OffloadHeaderOffsets(plain: bytes)
    // Packets coalesced by a NIC have verified checksums and no checksum offset.
    let layout =
      header.flags & 1 == 0
      ? plain
      : OffloadHeaderOffsets(
        bytes, transport: Int(header.checksum_start), isUDP: header.kind == CLINUX_SEGMENTS_UDP)
    guard let layout,
      var offload = GSOMetadata(layout, segmentSize: Int(header.size), packetLength: bytes.count)
    else {
      losses.add(1, .piecesMissing)
      return true
    }
    // With headers that the stages do not parse, the segments could get different verdicts.
    guard layout.isUDP || !isUnderlay, layout == plain, offload.canSkipSegmentation else {
      return cut(bytes, offload, &batch, &memory, losses)
    }
    guard batch.count == 0 else { return false }
    guard let packet = memory.allocateFrame(length: bytes.count) else {
      losses.add(offload.segmentCount, .noFrameForCopy)
      return true
    }
    // The stages load whole words, possibly past the headers.
    memory.scatter(bytes.extracting(first: layout.headerLength &+ 64), into: packet, at: 0)
    offload.borrowed = BorrowedPayload(
      buffer: buffer, start: layout.headerLength, stride: offload.segmentSize)
    batch.append(packet)
    batch.offload = offload
    return true
  }

  /// Copies a non-GSO frame into the batch and completes its checksum.
  private static func receiveFrame(
    _ bytes: Span<UInt8>, _ header: clinux_offloads, _ batch: inout Batch,
    _ memory: inout FrameMemory, _ losses: DriverDropCounter
  ) {
    let (isOpen, start) = (header.flags & 1 != 0, Int(header.checksum_start))
    let place = start &+ Int(header.checksum_offset)
    guard 1...Frame.lengthMax ~= bytes.count,
      !isOpen || place &+ 2 <= min(bytes.count, Int(Frame.singleBufferLengthMax))
    else { return losses.add(1, .piecesMissing) }
    guard let frame = memory.allocateFrame(length: bytes.count) else {
      return losses.add(1, .noFrameForCopy)
    }
    memory.scatter(bytes, into: frame, at: 0)
    batch.append(frame)
    guard isOpen else { return }
    var head = memory.mutableBytes(at: frame.address, length: place &+ 2)
    head.store(finishedChecksum(of: longSum(bytes.extracting(droppingFirst: start))), at: place)
  }

  /// Segments a GSO packet into the batch. Returns false if the batch fills up first.
  private mutating func cut(
    _ bytes: Span<UInt8>, _ offload: GSOMetadata, _ batch: inout Batch, _ memory: inout FrameMemory,
    _ losses: DriverDropCounter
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
