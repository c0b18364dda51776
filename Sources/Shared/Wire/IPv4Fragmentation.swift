// SPDX-License-Identifier: Apache-2.0

/// A plan for fragmenting a frame's IPv4 packet (RFC 791, section 3.2).
///
/// Each fragment consists of headers from `writeHeader` and a range of the payload. As in Weave
/// Net, all options are copied into every fragment. Refragmenting preserves the original offset and
/// MF flag.
public struct IPv4Fragmentation: Sendable {
  /// The number of fragments. 1 if the packet fits once Ethernet padding is removed.
  public let count: Int
  /// The length of each fragment's Ethernet and IPv4 headers.
  public let headerLength: Int

  /// The frame's own headers, with a tag and options at most 78 bytes.
  private let header: [78 of UInt8]
  /// The offset of the IPv4 header.
  private let offset: Int
  private let flagsAndOffset: UInt16
  private let payloadLength: Int
  /// The payload length of every fragment but the last.
  private let stride: Int

  /// Plans the fragments of a frame of `frameLength` bytes that starts with `frame`.
  ///
  /// - `mtu` excludes the untagged Ethernet header.
  /// - `identification` is used when DF is cleared, because a DF packet's own is meaningless (RFC
  ///   6864, section 4.1) and Linux sends 0.
  ///
  /// Returns nil unless the packet is valid, fragmentable IPv4 and at least 8 payload bytes fit.
  public init?(
    _ frame: Span<UInt8>, frameLength: Int? = nil, mtu: Int, identification: UInt16 = 0
  ) {
    let packet = InnerPacketMTUInfo(frame, frameLength: frameLength ?? frame.count)
    guard packet.kind == .fragmentable else { return nil }
    offset = packet.offset
    headerLength = packet.offset &+ packet.headerLength
    let flags = frame.loadUInt16(at: offset &+ IPv4Layout.flagsAndOffset)
    payloadLength = packet.length &- packet.headerLength
    stride = max(packet.room(at: mtu) &- packet.headerLength, 0) & ~7
    let isWhole = packet.length <= packet.room(at: mtu)
    guard isWhole || stride > 0 else { return nil }
    flagsAndOffset = isWhole ? flags : flags & ~IPv4Layout.dontFragment
    let place = Int(flags & IPv4Layout.offsetMask) &* 8
    // Reject fragments that could not be reassembled: past 64 KiB, or not a multiple of 8 bytes.
    guard place &+ packet.length <= 0xFFFF,
      flags & IPv4Layout.moreFragments == 0 || payloadLength & 7 == 0
    else { return nil }
    count = isWhole ? 1 : (payloadLength &+ stride &- 1) / stride
    var header = [78 of UInt8](repeating: 0)
    for index in 0..<min(headerLength, header.count) { header[index] = frame[index] }
    // An existing fragment must keep its identification.
    if !isWhole, flags & ~IPv4Layout.reserved == IPv4Layout.dontFragment {
      let place = offset &+ IPv4Layout.identification
      header[place] = UInt8(truncatingIfNeeded: identification >> 8)
      header[place &+ 1] = UInt8(truncatingIfNeeded: identification)
    }
    self.header = header
  }

  /// Returns the range of a fragment's payload in the original frame.
  public func payload(of piece: Int) -> Range<Int> {
    precondition(0..<count ~= piece, "a piece of the packet")
    guard count > 1 else { return headerLength..<(headerLength &+ payloadLength) }
    let start = piece &* stride
    return (headerLength &+ start)..<(headerLength &+ min(start &+ stride, payloadLength))
  }

  /// Returns a fragment's frame length.
  public func length(of piece: Int) -> Int { headerLength &+ payload(of: piece).count }

  /// Writes a fragment's `headerLength` bytes of headers.
  @_lifetime(bytes: copy bytes)
  public func writeHeader(of piece: Int, into bytes: inout MutableSpan<UInt8>) {
    precondition(bytes.count >= headerLength, "a fragment's headers have room")
    let payload = payload(of: piece)
    copy(header.span.extracting(first: headerLength), to: &bytes, at: 0)
    let isLast = piece == count &- 1
    let place = UInt16(truncatingIfNeeded: (payload.lowerBound &- headerLength) / 8)
    let flags = (flagsAndOffset &+ place) | (isLast ? 0 : IPv4Layout.moreFragments)
    let totalLength = headerLength &- offset &+ payload.count
    bytes.store(UInt16(truncatingIfNeeded: totalLength), at: offset &+ IPv4Layout.totalLength)
    bytes.store(flags, at: offset &+ IPv4Layout.flagsAndOffset)
    bytes.store(UInt16(0), at: offset &+ IPv4Layout.headerChecksum)
    let sum = InternetChecksum.sum(bytes.span.extracting(offset..<headerLength))
    bytes.store(~InternetChecksum.fold(sum), at: offset &+ IPv4Layout.headerChecksum)
  }
}
