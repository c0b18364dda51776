// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Wire

/// What one socket of the detour received, and how it becomes frames that the stages know.
///
/// A message is a frame of any port, with the port's mark beside it. It may be a large segment, or
/// lack its checksum. It is cut and finished while it is copied into chunks.
///
/// Proof of safety: `buffers` has `messageCountMax` times `stride` bytes and `messages` as many
/// entries, as long as this value lives; the kernel tells at most what a buffer holds. All else
/// goes through spans.
@safe
struct SegmentInbox: ~Copyable {
  /// What `draw` has done.
  struct Drawing {
    /// Bytes of the frames in the batch.
    var bytes: UInt64 = 0
    /// Frames for which no chunk was left.
    var withoutChunks: UInt64 = 0
    /// Messages that are not what is said beside them.
    var broken: UInt64 = 0
  }

  private static var messageCountMax: Int { 32 }
  /// Messages of one call after large ones, so that they are still in the cache when they are cut.
  private static var largeCountMax: Int { 4 }
  /// Room for the longest frame; no multiple of a page, so that buffers share no sets of the cache.
  private static var stride: Int { (1 << 16) &+ 192 }
  /// More than the smallest segments of TCP make; one message is not to keep a worker for long.
  private static var pieceCountMax: Int { 2048 }
  /// Looks that found nothing, after which only every fourth breath looks.
  private static var emptyLooksMax: UInt32 { 16 }

  let descriptor: CInt
  /// Whether its frames are the underlay's, whose checksums of UDP no stage reads.
  private let isUnderlay: Bool
  private let buffers: UnsafeMutablePointer<UInt8>
  private let messages: UnsafeMutablePointer<clinux_received_segment>
  private var messageCount: Int = 0
  /// The message that is next, and its piece.
  private var message: Int = 0
  private var piece: Int = 0
  private var wasLarge: Bool = false
  private var emptyLooks: UInt32 = 0

  init(descriptor: CInt, isUnderlay: Bool) {
    self.descriptor = descriptor
    self.isUnderlay = isUnderlay
    unsafe buffers = .allocate(capacity: Self.messageCountMax * Self.stride)
    unsafe messages = .allocate(capacity: Self.messageCountMax)
  }

  deinit {
    unsafe buffers.deallocate()
    unsafe messages.deallocate()
  }

  /// Asks the socket for more, if all was drawn.
  mutating func refill() {
    guard message == messageCount else { return }
    emptyLooks &+= 1
    guard emptyLooks <= Self.emptyLooksMax || emptyLooks & 3 == 0 else { return }
    let wanted = wasLarge || emptyLooks > 1 ? Self.largeCountMax : Self.messageCountMax
    let count = unsafe clinux_receive_segments(
      descriptor, buffers, Self.stride, messages, UInt32(truncatingIfNeeded: wanted))
    guard count > 0 else { return }
    (message, messageCount, wasLarge, emptyLooks) = (0, min(Int(count), wanted), false, 0)
  }

  /// The port of the next frame; nil if there is none.
  var nextPort: PortIndex? {
    message < messageCount ? PortIndex(mark: unsafe messages[message].mark) : nil
  }

  /// Fills the batch with the next frames, as long as they are of one port.
  mutating func draw(into batch: inout Batch, memory: inout FrameMemory) -> Drawing {
    var drawing = Drawing()
    let port = nextPort
    batch.count = 0
    while port != nil, nextPort == port, batch.count < Batch.capacity {
      let current = unsafe messages[message]
      let buffer = unsafe UnsafeBufferPointer(
        start: buffers + message &* Self.stride, count: min(Int(current.length), Self.stride))
      let bytes = unsafe buffer.span
      if current.offloads.kind == 0 {
        Self.finish(bytes, current.offloads, &batch, &memory, &drawing)
      } else if !cut(bytes, current.offloads, &batch, &memory, &drawing) {
        break
      }
      (message, piece) = (message &+ 1, 0)
    }
    return drawing
  }

  /// Draws a frame that stands for itself.
  private static func finish(
    _ bytes: Span<UInt8>, _ offloads: clinux_offloads, _ batch: inout Batch,
    _ memory: inout FrameMemory, _ drawing: inout Drawing
  ) {
    let (isOpen, start) = (offloads.flags & 1 != 0, Int(offloads.checksum_start))
    let place = start &+ Int(offloads.checksum_offset)
    guard 1...Frame.lengthMax ~= bytes.count,
      !isOpen || place &+ 2 <= min(bytes.count, Int(Frame.surelyWholeLengthMax))
    else { return drawing.broken &+= 1 }
    guard let frame = append(length: bytes.count, &batch, &memory, &drawing) else { return }
    memory.scatter(bytes, into: frame, at: 0)
    guard isOpen else { return }
    var head = memory.mutableBytes(at: frame.address, length: place &+ 2)
    head.store(checksum(of: longSum(bytes.extracting(droppingFirst: start))), at: place)
  }

  /// Draws the pieces of a large segment; false if the batch is full before its end.
  private mutating func cut(
    _ bytes: Span<UInt8>, _ offloads: clinux_offloads, _ batch: inout Batch,
    _ memory: inout FrameMemory, _ drawing: inout Drawing
  ) -> Bool {
    wasLarge = true
    let size = Int(offloads.size)
    // What a card has joined comes with its checksums verified, and without their place.
    let found =
      offloads.flags & 1 == 0
      ? SegmentLayout(plain: bytes)
      : SegmentLayout(
        bytes, transport: Int(offloads.checksum_start),
        isUDP: offloads.kind == CLINUX_SEGMENTS_UDP)
    guard bytes.count <= min(size &* Self.pieceCountMax, Frame.lengthMax), let layout = found else {
      drawing.broken &+= 1
      return true
    }
    let data = bytes.extracting(droppingFirst: layout.headerLength)
    repeat {
      guard batch.count < Batch.capacity else { return false }
      let range = (piece &* size)..<min((piece &+ 1) &* size, data.count)
      let length = layout.headerLength &+ range.count
      if let frame = Self.append(length: length, &batch, &memory, &drawing) {
        memory.scatter(bytes.extracting(first: layout.headerLength), into: frame, at: 0)
        if !range.isEmpty {
          memory.scatter(data.extracting(range), into: frame, at: layout.headerLength)
        }
        var head = memory.mutableBytes(at: frame.address, length: layout.headerLength)
        layout.cut(&head, piece: piece, data: range, of: data.count)
        let own = InternetChecksum.sum(head.span.extracting(droppingFirst: layout.transport))
        let checksum = isUnderlay ? 0 : Self.checksum(of: own &+ longSum(data.extracting(range)))
        head.store(checksum, at: layout.checksumPlace)
      }
      piece &+= 1
    } while piece &* size < data.count
    return true
  }

  /// Adds a frame of so many bytes to the batch, which has room; nil if no chunk is left.
  @inline(__always)
  private static func append(
    length: Int, _ batch: inout Batch, _ memory: inout FrameMemory, _ drawing: inout Drawing
  ) -> Frame? {
    guard let frame = memory.takeChain(length: length) else {
      drawing.withoutChunks &+= 1
      return nil
    }
    batch.frames[batch.count] = frame
    batch.count &+= 1
    drawing.bytes &+= UInt64(frame.length)
    return frame
  }

  /// Never 0, which to UDP means none (RFC 768).
  private static func checksum(of sum: UInt64) -> UInt16 {
    let checksum = ~InternetChecksum.fold(sum)
    return checksum == 0 ? .max : checksum
  }
}

/// As `InternetChecksum.sum`, for whole frames: in the machine's byte order, which the compiler
/// adds by vectors (RFC 1071, section 2).
func longSum(_ bytes: Span<UInt8>) -> UInt64 {
  let count = bytes.count / 4
  let sum: UInt64 = unsafe bytes.withUnsafeBytes { raw in
    guard let start = raw.baseAddress else { return 0 }
    var sum: UInt64 = 0
    for word in 0..<count {
      sum &+= UInt64(unsafe start.loadUnaligned(fromByteOffset: word &* 4, as: UInt32.self))
    }
    return sum
  }
  return UInt64(UInt16(bigEndian: InternetChecksum.fold(sum)))
    &+ InternetChecksum.sum(bytes.extracting(droppingFirst: count &* 4))
}
