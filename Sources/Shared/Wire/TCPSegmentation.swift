// SPDX-License-Identifier: Apache-2.0

/// How a frame is cut whose sender left TCP's segments to a NIC, as it did the checksum.
///
/// Linux hands a NIC up to 64 KiB of a connection as one packet, and says beside it how long
/// segments are to be; between virtual machines and namespaces no NIC cuts it. Each piece is a
/// frame of its own: headers, which `writeHeader` makes, and a range of the frame's data. Its
/// checksum is left unfinished (`UnfinishedChecksum`).
public struct TCPSegmentation: Sendable {
  /// Pieces, at least two.
  public let count: Int
  /// Bytes before the data of every piece: Ethernet's, IP's and TCP's headers.
  public let headerLength: Int

  /// The frame's own headers, with a tag and all options at most 138 bytes.
  private let header: [138 of UInt8]
  private let layout: SegmentLayout
  private let dataLength: Int
  /// Bytes of data in every piece but the last.
  private let stride: Int

  /// Plans how to cut a frame of `frameLength` bytes, of which `frame` are the first.
  ///
  /// `mtu` counts what fits behind an Ethernet header without tag. Nil if the frame's checksum is
  /// finished, as then its sender knows of no NIC, or if this is no data of TCP, or it fits.
  public init?(_ frame: Span<UInt8>, frameLength: Int? = nil, mtu: Int) {
    guard let open = UnfinishedChecksum(frame, frameLength: frameLength), !open.isUDP else {
      return nil
    }
    let packet = InnerPacket(frame, frameLength: frameLength ?? frame.count)
    let start = open.covered.lowerBound
    headerLength = start &+ Int(frame[start &+ TCPLayout.dataOffset] >> 4) &* 4
    dataLength = open.covered.upperBound &- headerLength
    stride = packet.room(at: mtu) &- (headerLength &- packet.offset)
    let special = TCPLayout.synchronize | TCPLayout.reset | TCPLayout.urgent
    guard let layout = SegmentLayout(frame, transport: start, isUDP: false),
      frame[start &+ TCPLayout.flags] & special == 0, stride > 0, dataLength > stride
    else { return nil }
    self.layout = layout
    count = (dataLength &+ stride &- 1) / stride
    var header = [138 of UInt8](repeating: 0)
    for index in 0..<min(headerLength, header.count) { header[index] = frame[index] }
    self.header = header
  }

  /// Where the data of a piece is in the frame.
  public func payload(of piece: Int) -> Range<Int> {
    precondition(0..<count ~= piece, "a piece of the frame")
    let start = piece &* stride
    return (headerLength &+ start)..<(headerLength &+ min(start &+ stride, dataLength))
  }

  /// Bytes of a piece, as a frame.
  public func length(of piece: Int) -> Int { headerLength &+ payload(of: piece).count }

  /// Writes the `headerLength` bytes before a piece's data to the start of `bytes`.
  @_lifetime(bytes: copy bytes)
  public func writeHeader(of piece: Int, into bytes: inout MutableSpan<UInt8>) {
    precondition(bytes.count >= headerLength, "a segment's headers have room")
    copy(header.span.extracting(first: headerLength), to: &bytes, at: 0)
    let data = payload(of: piece)
    layout.cut(
      &bytes, piece: piece,
      data: (data.lowerBound &- headerLength)..<(data.upperBound &- headerLength), of: dataLength)
  }
}
