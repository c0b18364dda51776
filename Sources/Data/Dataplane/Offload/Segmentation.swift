// SPDX-License-Identifier: Apache-2.0

internal import Wire

/// Cuts GSO packets, wherever they are; nothing else does.
extension FrameMemory {
  /// Makes a segment of a packet in this memory a frame of its own; nil without a chunk for it.
  ///
  /// Without `isSummed` it is UDP that says it has no checksum.
  mutating func segment(
    _ number: Int, of packet: Frame, _ offload: Offload, isSummed: Bool = true
  ) -> Frame? {
    let (header, data) = (offload.layout.headerLength, offload.data(of: number))
    guard let frame = takeChain(length: header &+ data.count) else { return nil }
    copyBytes(of: packet, from: 0, count: header, into: frame, at: 0)
    if let lent = offload.lent {
      let buffer: LentBytes = lent.buffer
      scatter(buffer.bytes(lent.range(of: number, offload)), into: frame, at: header)
    } else {
      copyBytes(
        of: packet, from: header &+ data.lowerBound, count: data.count, into: frame, at: header)
    }
    finish(frame, as: number, offload, isSummed: isSummed)
    return frame
  }

  /// The same for a packet that is elsewhere with its headers.
  mutating func segment(
    _ number: Int, of packet: Span<UInt8>, _ offload: Offload, isSummed: Bool
  ) -> Frame? {
    let (header, data) = (offload.layout.headerLength, offload.data(of: number))
    guard let frame = takeChain(length: header &+ data.count) else { return nil }
    scatter(packet.extracting(first: header), into: frame, at: 0)
    scatter(packet.extracting(droppingFirst: header).extracting(data), into: frame, at: header)
    finish(frame, as: number, offload, isSummed: isSummed)
    return frame
  }

  /// Copies a packet's data into its chunks, if they are lent; returns its state after that.
  mutating func fetchData(of packet: Frame, _ offload: Offload) -> Offload {
    guard let lent = offload.lent else { return offload }
    let buffer: LentBytes = lent.buffer
    for number in 0..<offload.segmentCount {
      let place: Int = offload.layout.headerLength &+ offload.data(of: number).lowerBound
      scatter(buffer.bytes(lent.range(of: number, offload)), into: packet, at: place)
    }
    var fetched: Offload = offload
    fetched.lent = nil
    return fetched
  }

  /// Readies a GSO packet for whoever cuts it: that goes on from the pseudo-header's sum, whose
  /// addresses NAT may have changed.
  mutating func leaveChecksum(of packet: Frame, _ offload: Offload) {
    let layout = offload.layout
    var head = mutableBytes(at: packet.address, length: layout.headerLength)
    let pseudo = layout.pseudoSum(head.span, dataLength: offload.dataLength)
    head.store(InternetChecksum.fold(pseudo), at: layout.checksumPlace)
  }

  /// Makes the packet's headers, which a frame has, those of one segment.
  private mutating func finish(_ frame: Frame, as number: Int, _ offload: Offload, isSummed: Bool) {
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
