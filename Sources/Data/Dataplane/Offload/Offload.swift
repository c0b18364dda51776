// SPDX-License-Identifier: Apache-2.0

internal import Wire

/// What a sender has left to the NIC: the state that goes with a GSO packet.
///
/// Such a packet is one set of headers and up to 64 KiB of TCP's or UDP's data. It stands for the
/// frames that it is cut into, its segments, and is counted as so many. Its checksum is not done.
struct Offload: BitwiseCopyable {
  let layout: SegmentLayout
  /// Bytes of data in each segment but the last; for TCP the MSS.
  let segmentSize: Int
  /// Bytes of data in all of them.
  let dataLength: Int
  /// Where they are, if not in the packet's chunks; those have its headers alone then.
  var lent: LentData?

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
    guard let open = UnfinishedChecksum(head, frameLength: frameLength), !open.isUDP,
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
  var segments: Transfer {
    let count = segmentCount
    return Transfer(count: count, bytes: UInt64(count &* layout.headerLength &+ dataLength))
  }

  /// Where a segment's data are among those of the packet.
  func data(of segment: Int) -> Range<Int> {
    (segment &* segmentSize)..<min((segment &+ 1) &* segmentSize, dataLength)
  }
}

/// The data of a GSO packet that were left in the buffer which received them, so that they are
/// copied once at most: to where they leave from.
struct LentData: BitwiseCopyable {
  let buffer: LentBytes
  /// Where in the buffer those of the first segment begin.
  let start: Int
  /// Bytes from those of one segment to those of the next.
  let stride: Int

  /// Where in the buffer those of a segment are.
  @inline(__always)
  func range(of segment: Int, _ offload: Offload) -> Range<Int> {
    let first: Int = start &+ segment &* stride
    return first..<(first &+ offload.data(of: segment).count)
  }
}
