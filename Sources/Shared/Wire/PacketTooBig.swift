// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// The maximum length written by `writePacketTooBig`: the largest ICMPv6 error (RFC 4443, section
/// 3.2) in a tagged frame.
public var tooBigAnswerLengthMax: Int { EthernetLayout.length &+ 4 &+ IPv6Layout.linkMTUMin }

/// Writes an ICMP "fragmentation needed" (RFC 1191, section 4) or ICMPv6 "packet too big" (RFC
/// 4443, section 3.2) frame on behalf of the destination. Returns its length.
///
/// - `frame` is the oversized frame or a prefix of its `frameLength` bytes.
/// - `mtu` excludes the untagged Ethernet header.
/// - `answer` needs 70 bytes for IPv4 without options. For IPv6 the quote is truncated to fit.
///
/// Returns nil, writing nothing, if the packet fits, is fragmentable or malformed, or if errors are
/// forbidden (RFC 1122, section 3.2.2; RFC 4443, section 2.4e): for ICMP errors, non-unicast
/// addresses and non-first fragments.
@_lifetime(answer: copy answer)
public func writePacketTooBig(
  to frame: Span<UInt8>, frameLength: Int? = nil, mtu: Int,
  into answer: inout MutableSpan<UInt8>
) -> Int? {
  let packet = InnerPacketMTUInfo(frame, frameLength: frameLength ?? frame.count)
  let room = packet.room(at: mtu)
  guard packet.kind != .other, packet.length > room, !packet.isForGroup,
    frame.loadMACAddress(at: EthernetLayout.source).isStation
  else { return nil }
  let bytes = frame.extracting(droppingFirst: packet.offset)
  let length: Int? =
    switch packet.kind {
    case .unfragmentable: room > 0 ? writeUnreachable(to: bytes, packet, room, &answer) : nil
    case .ipv6: writeError(to: bytes, packet, mtu: max(room, IPv6Layout.linkMTUMin), &answer)
    case .fragmentable, .other: nil
    }
  guard let length else { return nil }
  return writeReplyEthernetHeader(of: frame, upTo: packet.offset, into: &answer) &+ length
}

/// Writes an ICMP or ICMPv6 "port unreachable" frame (RFC 792, RFC 4443). Returns its length, or
/// nil if errors are forbidden.
@_lifetime(answer: copy answer)
public func writePortUnreachable(
  to frame: Span<UInt8>, frameLength: Int, into answer: inout MutableSpan<UInt8>
) -> Int? {
  let packet = InnerPacketMTUInfo(frame, frameLength: frameLength)
  guard packet.kind != .other, !packet.isForGroup else { return nil }
  let bytes = frame.extracting(droppingFirst: packet.offset)
  let length: Int? =
    packet.kind == .ipv6
    ? writeError(to: bytes, packet, mtu: 0, &answer)
    : writeUnreachable(to: bytes, packet, 0, &answer)
  guard let length else { return nil }
  return writeReplyEthernetHeader(of: frame, upTo: packet.offset, into: &answer) &+ length
}

/// Writes the Ethernet header of a reply and returns its length.
@_lifetime(answer: copy answer)
private func writeReplyEthernetHeader(
  of frame: Span<UInt8>, upTo offset: Int, into answer: inout MutableSpan<UInt8>
) -> Int {
  answer.store(frame.loadMACAddress(at: EthernetLayout.source), at: EthernetLayout.destination)
  answer.store(frame.loadMACAddress(at: EthernetLayout.destination), at: EthernetLayout.source)
  copy(
    frame.extracting(EthernetLayout.etherType..<offset), to: &answer, at: EthernetLayout.etherType)
  return offset
}

/// A bytewise copy, for short ranges and slow paths.
@_lifetime(target: copy target)
func copy(_ bytes: Span<UInt8>, to target: inout MutableSpan<UInt8>, at offset: Int) {
  for index in bytes.indices { target[offset &+ index] = bytes[index] }
}

/// Offsets in ICMP and ICMPv6 errors, which differ only in the width of the MTU field.
enum ICMPLayout {
  static let type = 0
  static let code = 1
  static let checksum = 2
  static let mtu = 4
  static let length = 8
}

/// Returns whether an ICMP error is permitted for an IPv4 packet.
private func mayBeAnswered(_ bytes: Span<UInt8>, _ packet: InnerPacketMTUInfo) -> Bool {
  let flags = bytes.loadUInt16(at: IPv4Layout.flagsAndOffset)
  guard flags & IPv4Layout.offsetMask == 0,
    bytes.loadIPv4Address(at: IPv4Layout.source).isUnicast,
    bytes.loadIPv4Address(at: IPv4Layout.destination).isUnicast
  else { return false }
  guard bytes[IPv4Layout.protocolNumber] == IPProtocol.icmp else { return true }
  guard bytes.count > packet.headerLength, packet.length > packet.headerLength else { return false }
  // Echo, router discovery, timestamp, information, address mask and extended echo (RFC 8335).
  // Unknown types may be errors.
  switch bytes[packet.headerLength] {
  case 0, 8, 9, 10, 13...18, 42, 43: return true
  default: return false
  }
}

/// Writes an ICMP "fragmentation needed" error, or "port unreachable" if `mtu` is 0. Quotes the IP
/// header and 8 more bytes.
@_lifetime(answer: copy answer)
private func writeUnreachable(
  to bytes: Span<UInt8>, _ packet: InnerPacketMTUInfo, _ mtu: Int,
  _ answer: inout MutableSpan<UInt8>
) -> Int? {
  let quotedLength = min(packet.headerLength &+ 8, packet.length)
  let headers = IPv4Layout.minimumLength &+ ICMPLayout.length
  guard mayBeAnswered(bytes, packet), quotedLength <= bytes.count,
    packet.offset &+ headers &+ quotedLength <= answer.count
  else { return nil }
  var fields = IPv4Fields(
    source: bytes.loadIPv4Address(at: IPv4Layout.destination),
    destination: bytes.loadIPv4Address(at: IPv4Layout.source),
    protocolNumber: IPProtocol.icmp, payloadLength: ICMPLayout.length &+ quotedLength)
  fields.dscpAndECN = bytes[IPv4Layout.dscpAndECN]
  fields.encode(into: &answer, at: packet.offset)
  let start = packet.offset &+ IPv4Layout.minimumLength
  // Type 3, code 4 or 3, checksum 0.
  answer.store(UInt32(mtu > 0 ? 0x0304_0000 : 0x0303_0000), at: start)
  answer.store(UInt32(truncatingIfNeeded: min(mtu, 0xFFFF)), at: start &+ ICMPLayout.mtu)
  copy(bytes.extracting(first: quotedLength), to: &answer, at: start &+ ICMPLayout.length)
  let message = start..<(start &+ ICMPLayout.length &+ quotedLength)
  let sum = InternetChecksum.sum(answer.span.extracting(message))
  answer.store(~InternetChecksum.fold(sum), at: start &+ ICMPLayout.checksum)
  return headers &+ quotedLength
}
