// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Wire

/// Converts packets with pending offloads, as the kernel passes them, into frames.
///
/// Partial checksums are completed during the copy into chunks. A GSO packet is kept whole, with
/// its payload in the receive buffer, if all its segments would get the same verdict; otherwise it
/// is segmented here.
struct PacketDecoder: BitwiseCopyable {
  /// Whether the packets are the underlay's, whose UDP checksums no stage verifies.
  private let isUnderlay: Bool
  /// The index of the current packet's next GSO segment.
  private var segment: Int = 0

  init(isUnderlay: Bool) { self.isUnderlay = isUnderlay }

  /// Adds a packet to the batch according to its `virtio_net_hdr`. Returns false if part of it is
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

extension Batch {
  /// The total length of the frames. A getter would make the compiler copy the whole batch.
  @inline(__always)
  mutating func countBytes() -> UInt64 {
    var bytes: UInt64 = 0
    for row in rows { bytes &+= UInt64(frames[row].length) }
    return bytes
  }
}
