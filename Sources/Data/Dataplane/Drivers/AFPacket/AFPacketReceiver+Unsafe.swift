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
  /// Consecutive empty reads after which a VLAN's socket is read only every fourth iteration.
  private static var emptyReadsMax: UInt32 { 16 }

  let descriptor: CInt
  /// Whether this is the underlay's socket, whose UDP checksums no stage verifies.
  private let isUnderlay: Bool
  /// Nil unless tc programs redirect frames here.
  var progress: PuntProgress?
  /// Whether the tc programs send only short packets here.
  private let isSparse: Bool
  /// The receive buffers: `stride` bytes for each element of `messages`.
  private let buffers: UnsafeMutablePointer<UInt8>
  private let messages: UnsafeMutablePointer<clinux_received_segment>
  private var messageCount: Int = 0
  /// The index in `messages` of the next message to convert.
  private var message: Int = 0
  /// The index of that message's next GSO segment.
  private var segment: Int = 0
  /// The number of messages whose progress was recorded as sent.
  private var sentCount: Int = 0
  /// The position up to which frames must be forwarded before those of the bulk queue.
  private var barrier: UInt64?
  /// Whether the last read returned a GSO packet.
  private var wasLarge: Bool = false
  /// Whether the socket may hold more messages: the last `recvmmsg` filled all its buffers, or
  /// the kernel may still be queueing the other segments of a GSO packet.
  private var mayHaveMore: Bool = false
  /// Polls since data was last read, including that poll; 0 after `wake`.
  private var emptyReads: UInt32 = 0

  init(descriptor: CInt, isUnderlay: Bool, isSparse: Bool = false, backlogs: PuntBacklogs? = nil) {
    self.descriptor = descriptor
    progress = backlogs.map(PuntProgress.init)
    self.isSparse = isSparse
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

  /// Reads the socket once all buffered messages are consumed. Returns whether messages arrived.
  ///
  /// Call once per iteration, so that consumed frames have been sent.
  @discardableResult
  mutating func refill() -> Bool {
    recordConsumedAsSent()
    guard isEmpty, isReadDue() else { return false }
    let isSingle: Bool = holdsOneRequest
    let nextPosition: UInt64 = (progress?.backlogs.drawn ?? 0) &+ 1
    let wanted: Int = isSingle ? 1 : wantedCount
    let count = unsafe clinux_receive_segments(
      descriptor, buffers, Self.stride, messages, UInt32(truncatingIfNeeded: wanted))
    (message, sentCount, messageCount) = (0, 0, min(max(Int(count), 0), wanted))
    for index in 0..<messageCount { progress?.recordRead(unsafe messages[index].mark) }
    // Another CPU's segments may have reached the socket before the expected frame.
    mayHaveMore = messageCount == wanted && !(isSingle && progress?.backlogs.drawn == nextPosition)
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

  /// Whether the tc program has queued exactly one sparse frame. Reading only that frame saves the
  /// kernel's search for a second one, and epoll reports any frame that the program did not count.
  /// A barrier needs a full read, because only a full read shows that the socket is empty.
  private var holdsOneRequest: Bool {
    isSparse && !mayHaveMore && barrier == nil && progress?.backlogs.length == 1
  }

  /// Each offered buffer costs time, even if it stays empty.
  private var wantedCount: Int {
    guard isSparse, let progress else {
      return wasLarge || emptyReads != 2 ? Self.largeCountMax : Self.messageCountMax
    }
    return Int(min(progress.backlogs.length &+ 2, UInt64(Self.messageCountMax)))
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
      guard draw(buffer, current.offloads, &batch, &memory, losses) else { break }
      message &+= 1
    }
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
