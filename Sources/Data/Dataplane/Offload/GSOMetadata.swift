// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Wire

/// The offload state of a GSO packet.
///
/// A GSO packet has one set of headers, up to 64 KiB of TCP or UDP payload and a partial checksum.
/// Counters count each of its segments as a frame.
struct GSOMetadata: BitwiseCopyable {
  let layout: OffloadHeaderOffsets
  /// The payload length of every segment but the last. For TCP, the MSS.
  let segmentSize: Int
  /// The total payload length.
  let dataLength: Int
  /// Set if the payload is still in the receive buffer and the chunks hold only the headers.
  var borrowed: BorrowedPayload?

  /// Bounds the work per packet. Large enough for the smallest TCP MSS.
  private static var segmentCountMax: Int { 2048 }

  /// Returns nil if the length is invalid or would yield too many segments.
  init?(_ layout: OffloadHeaderOffsets, segmentSize: Int, packetLength: Int) {
    guard packetLength <= min(segmentSize &* Self.segmentCountMax, Frame.lengthMax),
      packetLength >= layout.headerLength
    else { return nil }
    self.layout = layout
    self.segmentSize = segmentSize
    dataLength = packetLength &- layout.headerLength
  }

  /// Reconstructs the state of a GSO packet that arrived without metadata, for segments of `limit`
  /// bytes.
  ///
  /// Between VMs and namespaces no NIC segments packets, and only the partial checksum reveals
  /// them. Returns nil unless `head` starts an oversized TCP data packet with a partial checksum.
  init?(unfinished head: Span<UInt8>, frameLength: Int, limit: Int) {
    // 0x26 is SYN, RST and URG in byte 13 of the TCP header (RFC 9293, section 3.1).
    guard let open = PartialChecksum(head, frameLength: frameLength), !open.isUDP,
      let layout = OffloadHeaderOffsets(head, transport: open.covered.lowerBound, isUDP: false),
      head[layout.transport &+ 13] & 0x26 == 0, open.covered.upperBound > limit
    else { return nil }
    self.init(
      layout, segmentSize: limit &- layout.headerLength, packetLength: open.covered.upperBound)
  }

  var segmentCount: Int { max(1, (dataLength &+ segmentSize &- 1) / segmentSize) }

  /// Whether the packet may pass the pipeline unsegmented. Larger ones are segmented one batch per
  /// poll, for fairness.
  var canSkipSegmentation: Bool { 2...128 ~= segmentCount }

  /// The frame length of the longest segment.
  var frameLengthMax: Int { layout.headerLength &+ min(segmentSize, dataLength) }

  /// The frame and byte counts after segmentation.
  var segments: TransmitCounts {
    let count = segmentCount
    return TransmitCounts(count: count, bytes: UInt64(count &* layout.headerLength &+ dataLength))
  }

  /// Returns a segment's range within the payload.
  func data(of segment: Int) -> Range<Int> {
    (segment &* segmentSize)..<min((segment &+ 1) &* segmentSize, dataLength)
  }
}

/// A GSO payload left in its receive buffer, so that it is copied at most once, on transmit.
struct BorrowedPayload: BitwiseCopyable {
  let buffer: BorrowedBuffer
  /// The buffer offset of the first segment's payload.
  let start: Int
  /// The distance between the payloads of consecutive segments.
  let stride: Int

  /// Returns the range of a segment's payload in the buffer.
  @inline(__always)
  func range(of segment: Int, _ offload: GSOMetadata) -> Range<Int> {
    let first: Int = start &+ segment &* stride
    return first..<(first &+ offload.data(of: segment).count)
  }
}

/// Software segmentation of GSO packets.
extension FrameMemory {
  /// Copies one segment into a new frame. Returns nil if chunks run out.
  ///
  /// If `isSummed` is false, the UDP checksum is set to 0.
  mutating func segment(
    _ number: Int, of packet: Frame, _ offload: GSOMetadata, isSummed: Bool = true
  ) -> Frame? {
    let (header, data) = (offload.layout.headerLength, offload.data(of: number))
    guard let frame = allocateFrame(length: header &+ data.count) else { return nil }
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

  /// Copies one segment of a packet outside frame memory into a new frame.
  mutating func segment(
    _ number: Int, of packet: Span<UInt8>, _ offload: GSOMetadata, isSummed: Bool
  ) -> Frame? {
    let (header, data) = (offload.layout.headerLength, offload.data(of: number))
    guard let frame = allocateFrame(length: header &+ data.count) else { return nil }
    scatter(packet.extracting(first: header), into: frame, at: 0)
    scatter(packet.extracting(droppingFirst: header).extracting(data), into: frame, at: header)
    finish(frame, as: number, offload, isSummed: isSummed)
    return frame
  }

  /// Copies a borrowed payload into the packet's chunks and returns the updated metadata.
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

  /// Stores the pseudo-header sum for checksum offload. It is recomputed because NAT may have
  /// changed the addresses.
  mutating func prepareChecksumOffload(of packet: Frame, _ offload: GSOMetadata) {
    let layout = offload.layout
    var head = mutableBytes(at: packet.address, length: layout.headerLength)
    let pseudo = layout.pseudoSum(head.span, dataLength: offload.dataLength)
    head.store(InternetChecksum.fold(pseudo), at: layout.checksumOffset)
  }

  /// Adjusts the copied headers and the checksum for segment `number`.
  private mutating func finish(
    _ frame: Frame, as number: Int, _ offload: GSOMetadata, isSummed: Bool
  ) {
    let layout = offload.layout
    var head = mutableBytes(at: frame.address, length: layout.headerLength)
    layout.cut(&head, piece: number, data: offload.data(of: number), of: offload.dataLength)
    let covered = layout.transport..<Int(frame.length)
    let checksum: UInt16 = isSummed ? finishedChecksum(of: sum(of: frame, covered)) : 0
    var field = mutableBytes(at: frame.address, length: layout.headerLength)
    field.store(checksum, at: layout.checksumOffset)
  }
}

/// Folds and complements a sum. Never returns 0, which means "no checksum" in UDP (RFC 768).
func finishedChecksum(of sum: UInt64) -> UInt16 {
  let checksum = ~InternetChecksum.fold(sum)
  return checksum == 0 ? .max : checksum
}

/// Whether a frame's TCP or UDP checksum is complete and correct.
func hasValidChecksum(_ frame: Span<UInt8>, _ layout: OffloadHeaderOffsets) -> Bool {
  let pseudo: UInt64 = layout.pseudoSum(frame, dataLength: frame.count &- layout.headerLength)
  let sum: UInt64 = pseudo &+ longSum(frame.extracting(droppingFirst: layout.transport))
  return InternetChecksum.fold(sum) == .max
}

extension Batch {
  /// Replaces the frames with a GSO packet's segments from number `first` on.
  mutating func cut(
    _ packet: Frame, _ offload: GSOMetadata, from first: Int, isSummed: Bool,
    _ io: inout StageResources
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
