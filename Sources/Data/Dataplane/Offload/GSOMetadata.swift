// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Wire

/// What a sender has left to the NIC: the state that goes with a GSO packet.
///
/// Such a packet is one set of headers and up to 64 KiB of TCP's or UDP's data. It stands for the
/// frames that it is cut into, its segments, and is counted as so many. Its checksum is not done.
struct GSOMetadata: BitwiseCopyable {
  let layout: SegmentLayout
  /// Bytes of data in each segment but the last; for TCP the MSS.
  let segmentSize: Int
  /// Bytes of data in all of them.
  let dataLength: Int
  /// Where they are, if not in the packet's chunks; those have its headers alone then.
  var borrowed: BorrowedPayload?

  /// More than the smallest segments of TCP make; one packet is not to keep a worker for long.
  private static var segmentCountMax: Int { 2048 }

  /// Nil if a packet of so many bytes cannot be cut so.
  init?(_ layout: SegmentLayout, segmentSize: Int, packetLength: Int) {
    guard packetLength <= min(segmentSize &* Self.segmentCountMax, Frame.lengthMax),
      packetLength >= layout.headerLength
    else { return nil }
    self.layout = layout
    self.segmentSize = segmentSize
    dataLength = packetLength &- layout.headerLength
  }

  /// The state of a packet that came without any, to fit frames of `limit` bytes; `head` are its
  /// first bytes.
  ///
  /// Between virtual machines and namespaces no NIC cuts what Linux hands it, and only the
  /// unfinished checksum tells. Nil if that is finished, or this is no data of TCP, or it fits.
  init?(unfinished head: Span<UInt8>, frameLength: Int, limit: Int) {
    // Flags SYN, RST and URG, in byte 13 of TCP's header (RFC 9293, section 3.1).
    guard let open = PartialChecksum(head, frameLength: frameLength), !open.isUDP,
      let layout = SegmentLayout(head, transport: open.covered.lowerBound, isUDP: false),
      head[layout.transport &+ 13] & 0x26 == 0, open.covered.upperBound > limit
    else { return nil }
    self.init(
      layout, segmentSize: limit &- layout.headerLength, packetLength: open.covered.upperBound)
  }

  var segmentCount: Int { max(1, (dataLength &+ segmentSize &- 1) / segmentSize) }

  /// Whether it may pass the stages in one piece; one of more segments is cut batch by batch, in
  /// its port's turns.
  var mayStayWhole: Bool { 2...128 ~= segmentCount }

  /// Bytes of the longest segment, as a frame.
  var frameLengthMax: Int { layout.headerLength &+ min(segmentSize, dataLength) }

  /// The frames that it stands for.
  var segments: TransmitCounts {
    let count = segmentCount
    return TransmitCounts(count: count, bytes: UInt64(count &* layout.headerLength &+ dataLength))
  }

  /// Where a segment's data are among those of the packet.
  func data(of segment: Int) -> Range<Int> {
    (segment &* segmentSize)..<min((segment &+ 1) &* segmentSize, dataLength)
  }
}

/// The data of a GSO packet that were left in the buffer which received them, so that they are
/// copied once at most: to where they leave from.
struct BorrowedPayload: BitwiseCopyable {
  let buffer: BorrowedBuffer
  /// Where in the buffer those of the first segment begin.
  let start: Int
  /// Bytes from those of one segment to those of the next.
  let stride: Int

  /// Where in the buffer those of a segment are.
  @inline(__always)
  func range(of segment: Int, _ offload: GSOMetadata) -> Range<Int> {
    let first: Int = start &+ segment &* stride
    return first..<(first &+ offload.data(of: segment).count)
  }
}

/// Cuts GSO packets, wherever they are; nothing else does.
extension FrameMemory {
  /// Makes a segment of a packet in this memory a frame of its own; nil without a chunk for it.
  ///
  /// Without `isSummed` it is UDP that says it has no checksum.
  mutating func segment(
    _ number: Int, of packet: Frame, _ offload: GSOMetadata, isSummed: Bool = true
  ) -> Frame? {
    let (header, data) = (offload.layout.headerLength, offload.data(of: number))
    guard let frame = takeChain(length: header &+ data.count) else { return nil }
    copyBytes(of: packet, from: 0, count: header, into: frame, at: 0)
    if let borrowed = offload.borrowed {
      let buffer: BorrowedBuffer = borrowed.buffer
      scatter(buffer.bytes(borrowed.range(of: number, offload)), into: frame, at: header)
    } else {
      copyBytes(
        of: packet, from: header &+ data.lowerBound, count: data.count, into: frame, at: header)
    }
    finish(frame, as: number, offload, isSummed: isSummed)
    return frame
  }

  /// The same for a packet that is elsewhere with its headers.
  mutating func segment(
    _ number: Int, of packet: Span<UInt8>, _ offload: GSOMetadata, isSummed: Bool
  ) -> Frame? {
    let (header, data) = (offload.layout.headerLength, offload.data(of: number))
    guard let frame = takeChain(length: header &+ data.count) else { return nil }
    scatter(packet.extracting(first: header), into: frame, at: 0)
    scatter(packet.extracting(droppingFirst: header).extracting(data), into: frame, at: header)
    finish(frame, as: number, offload, isSummed: isSummed)
    return frame
  }

  /// Copies a packet's data into its chunks, if they are lent; returns its state after that.
  mutating func fetchData(of packet: Frame, _ offload: GSOMetadata) -> GSOMetadata {
    guard let borrowed = offload.borrowed else { return offload }
    let buffer: BorrowedBuffer = borrowed.buffer
    for number in 0..<offload.segmentCount {
      let place: Int = offload.layout.headerLength &+ offload.data(of: number).lowerBound
      scatter(buffer.bytes(borrowed.range(of: number, offload)), into: packet, at: place)
    }
    var fetched: GSOMetadata = offload
    fetched.borrowed = nil
    return fetched
  }

  /// Readies a GSO packet for whoever cuts it: that goes on from the pseudo-header's sum, whose
  /// addresses NAT may have changed.
  mutating func leaveChecksum(of packet: Frame, _ offload: GSOMetadata) {
    let layout = offload.layout
    var head = mutableBytes(at: packet.address, length: layout.headerLength)
    let pseudo = layout.pseudoSum(head.span, dataLength: offload.dataLength)
    head.store(InternetChecksum.fold(pseudo), at: layout.checksumPlace)
  }

  /// Makes the packet's headers, which a frame has, those of one segment.
  private mutating func finish(
    _ frame: Frame, as number: Int, _ offload: GSOMetadata, isSummed: Bool
  ) {
    let layout = offload.layout
    var head = mutableBytes(at: frame.address, length: layout.headerLength)
    layout.cut(&head, piece: number, data: offload.data(of: number), of: offload.dataLength)
    let covered = layout.transport..<Int(frame.length)
    let checksum: UInt16 = isSummed ? finishedChecksum(of: sum(of: frame, covered)) : 0
    var field = mutableBytes(at: frame.address, length: layout.headerLength)
    field.store(checksum, at: layout.checksumPlace)
  }
}

/// The checksum of bytes with this sum; never 0, which to UDP means none (RFC 768).
func finishedChecksum(of sum: UInt64) -> UInt16 {
  let checksum = ~InternetChecksum.fold(sum)
  return checksum == 0 ? .max : checksum
}

extension Batch {
  /// Replaces the frames with a GSO packet's segments from number `first` on.
  mutating func cut(
    _ packet: Frame, _ offload: GSOMetadata, from first: Int, isSummed: Bool, _ io: inout FrameIO
  ) {
    count = 0
    for number in first..<min(first &+ Batch.capacity, offload.segmentCount) {
      if let frame = io.memory.segment(number, of: packet, offload, isSummed: isSummed) {
        append(frame)
      } else {
        io.counters.add(1, dropped: .noFrameForCopy)
      }
    }
  }
}
