// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Sealing
internal import Wire

/// Converts GSO segments into sleeve records in the borrowed buffer.
///
/// A record's headers are built in front of its payload, and overwrite the end of the previous
/// segment:
///
///     … previous payload │ record header 14 │ segment headers │ payload │ next payload …
struct SleeveSegmenter: SleeveRecordSequence {
  /// The GSO packet's headers, as modified by the stages.
  let packet: Frame
  let offload: GSOMetadata
  let borrowed: BorrowedPayload
  /// The peer that originated the packet.
  let source: PeerName
  /// The final peer. Nil if that is the next hop itself and it accepts partial checksums.
  let destination: PeerName?

  var buffer: BorrowedBuffer { borrowed.buffer }
  var count: Int { offload.segmentCount }
  var lengthMax: Int { SleeveRecordHeader.length &+ offload.frameLengthMax }
  var totalLength: Int { offload.lengthOfSegments(prefixedBy: SleeveRecordHeader.length) }

  @inline(__always)
  func record(_ number: Int, _ memory: borrowing FrameMemory) -> Range<Int> {
    let (layout, data): (OffloadHeaderOffsets, Range<Int>) =
      (offload.layout, borrowed.range(of: number, offload))
    let frame: Range<Int> = (data.lowerBound &- layout.headerLength)..<data.upperBound
    let start: Int = frame.lowerBound &- SleeveRecordHeader.length
    var buffer: BorrowedBuffer = borrowed.buffer
    // Only the first and the last segment have flags or lengths of their own.
    if case nil = destination, number > 1, (number &+ 1) &* offload.segmentSize < offload.dataLength
    {
      buffer.copy(from: start &- borrowed.stride, to: start..<data.lowerBound)
      var head = buffer.mutableBytes(frame.lowerBound..<data.lowerBound)
      layout.advance(&head, by: offload.segmentSize)
      return start..<data.upperBound
    }
    var head = buffer.mutableBytes(frame.lowerBound..<data.lowerBound)
    memory.read(packet, from: 0, into: &head)
    layout.cut(&head, piece: number, data: offload.data(of: number), of: offload.dataLength)
    if case .some = destination { buffer.finishChecksum(of: frame, layout) }
    return buffer.prependRecordHeader(
      to: frame, from: source, to: destination ?? SleeveRecordFields.partialChecksumDestination)
  }
}

/// Converts GSO segments into sleeve records for a peer behind a relay. Each segment is first
/// encrypted in place with the end-to-end key, into an envelope (`EndToEndStage`).
struct EnvelopeSegmenter: ~Copyable, SleeveRecordSequence {
  /// The header of an envelope, followed by the GSO packet's headers.
  let envelope: Frame
  let offload: GSOMetadata
  let borrowed: BorrowedPayload
  let source: PeerName
  let destination: PeerName
  /// Has the end-to-end key, and a sequence number for every segment.
  var sealer: DatagramEncryptor

  var buffer: BorrowedBuffer { borrowed.buffer }
  var count: Int { offload.segmentCount }
  var lengthMax: Int {
    SleeveRecordHeader.length &+ EndToEndState.overhead &+ offload.frameLengthMax
  }
  var totalLength: Int {
    offload.lengthOfSegments(prefixedBy: SleeveRecordHeader.length &+ EndToEndState.overhead)
  }

  @inline(__always)
  mutating func record(_ number: Int, _ memory: borrowing FrameMemory) -> Range<Int> {
    let (layout, data): (OffloadHeaderOffsets, Range<Int>) =
      (offload.layout, borrowed.range(of: number, offload))
    let frame: Range<Int> = (data.lowerBound &- layout.headerLength)..<data.upperBound
    let start: Int = frame.lowerBound &- EndToEndState.overhead
    var buffer: BorrowedBuffer = borrowed.buffer
    var headers = buffer.mutableBytes(start..<data.lowerBound)
    memory.read(envelope, from: 0, into: &headers)
    var head = buffer.mutableBytes(frame.lowerBound..<data.lowerBound)
    layout.cut(&head, piece: number, data: offload.data(of: number), of: offload.dataLength)
    buffer.finishChecksum(of: frame, layout)
    var datagram = buffer.mutableBytes(EndToEndStage.datagram(in: start..<frame.upperBound))
    guard sealer.seal(&datagram) else { return 0..<0 }
    return buffer.prependRecordHeader(to: start..<frame.upperBound, from: source, to: destination)
  }
}

extension GSOMetadata {
  /// The total length of the segments' frames, each behind a header of `headerLength` bytes.
  @inline(__always)
  func lengthOfSegments(prefixedBy headerLength: Int) -> Int {
    dataLength &+ segmentCount &* (headerLength &+ layout.headerLength)
  }
}

extension BorrowedBuffer {
  /// Writes a sleeve record header in front of a frame, and returns the range of the record.
  @inline(__always)
  mutating func prependRecordHeader(
    to frame: Range<Int>, from source: PeerName, to destination: PeerName
  ) -> Range<Int> {
    let start: Int = frame.lowerBound &- SleeveRecordHeader.length
    var header = mutableBytes(start..<frame.lowerBound)
    SleeveRecordFields(
      source: source, destination: destination, frameLength: UInt16(truncatingIfNeeded: frame.count)
    ).encode(into: &header)
    return start..<frame.upperBound
  }

  /// Completes a frame's partial TCP or UDP checksum.
  @inline(__always)
  fileprivate mutating func finishChecksum(of frame: Range<Int>, _ layout: OffloadHeaderOffsets) {
    var covered = mutableBytes((frame.lowerBound &+ layout.transport)..<frame.upperBound)
    let checksum: UInt16 = finishedChecksum(of: longSum(covered.span))
    covered.store(checksum, at: layout.checksumOffset &- layout.transport)
  }
}
