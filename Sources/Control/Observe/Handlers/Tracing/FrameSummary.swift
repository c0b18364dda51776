// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Wire

/// Formats a one-line summary of a possibly truncated frame.
///
/// The bytes are untrusted. Missing fields are omitted, regardless of what the headers claim.
enum FrameSummary {
  /// `IPv4 10.32.0.1 > 10.32.0.2 UDP 1000 > 53`, or nil if there is no Ethernet header.
  ///
  /// `bytes` is the beginning of a frame of `length` bytes.
  static func text(_ bytes: [UInt8], length: Int) -> String? {
    let known = min(bytes.count, length)
    guard known >= EthernetHeader.length else { return nil }
    // Header views validate lengths, so pad the frame back to its original length. `known` keeps
    // the padding from being read.
    let frame = TruncatedFrame(
      bytes: bytes.prefix(known) + [UInt8](repeating: 0, count: min(length, 65_535) - known),
      known: known)
    return frame.network(at: typeOffset)
  }

  private static let typeOffset = 12
}

/// A frame of which only the first `known` bytes were captured.
private struct TruncatedFrame {
  let bytes: [UInt8]
  /// The number of captured bytes; the rest of `bytes` is padding.
  let known: Int

  /// Describes the payload after the EtherType at `offset`, skipping up to two VLAN tags.
  func network(at offset: Int, tags: Int = 0) -> String {
    guard offset + 2 <= known else { return "cut off" }
    let type = EtherType(rawValue: bytes.span.loadUInt16(at: offset))
    let start = offset + 2
    switch type {
    case .ipv4: return "IPv4" + ipv4(at: start)
    case .ipv6: return "IPv6" + ipv6(at: start)
    case .arp: return "ARP" + arp(at: start)
    case .vlan where tags < 2:
      guard start + 2 <= known else { return "VLAN" }
      let tag = bytes.span.loadUInt16(at: start) & 0xFFF
      return "VLAN \(tag) " + network(at: start + 2, tags: tags + 1)
    default: return TruncatedFrame.name(of: type)
    }
  }

  private static func name(of type: EtherType) -> String {
    switch type.rawValue {
    case 0..<0x0600: "IEEE 802.3"
    case 0x88CC: "LLDP"
    case 0x888E: "EAPOL"
    default: "EtherType \(type)"
    }
  }

  private func arp(at start: Int) -> String {
    guard start + ARPHeader.length <= known,
      let header = ARPHeader(bytes.span.extracting(droppingFirst: start))
    else { return "" }
    let (sender, target) = (header.senderAddress, header.targetAddress)
    switch header.operation {
    case .request where sender == target: return " \(sender) announces itself"
    case .request: return " who has \(target)? asks \(sender)"
    case .reply: return " \(sender) is at \(header.senderMAC)"
    default: return " operation \(header.operation.rawValue)"
    }
  }

  private func ipv4(at start: Int) -> String {
    guard start + IPv4Header.minimumLength <= known,
      let header = IPv4Header(bytes.span.extracting(droppingFirst: start))
    else { return ", malformed or truncated" }
    let addresses = " \(header.source) > \(header.destination) "
    let number = header.protocolNumber
    guard header.fragmentOffset == 0 else {
      return addresses + TruncatedFrame.protocolName(number)
        + ", fragment at \(header.fragmentOffset)"
    }
    let end = min(known, start + header.totalLength)
    return addresses + transport(number, at: start + header.headerLength, end: end)
      + (header.moreFragments ? ", first fragment" : "")
  }

  private func ipv6(at start: Int) -> String {
    guard start + 40 <= known, bytes[start] >> 4 == 6,
      let source = IPv6Address(bytes: bytes[(start + 8)..<(start + 24)]),
      let destination = IPv6Address(bytes: bytes[(start + 24)..<(start + 40)])
    else { return ", malformed or truncated" }
    // Exclude Ethernet padding.
    let end = min(known, start + 40 + Int(bytes.span.loadUInt16(at: start + 4)))
    return " \(source) > \(destination) " + ipv6Payload(bytes[start + 6], at: start + 40, end: end)
  }

  /// Describes the payload after up to four generic extension headers (RFC 8200, section 4).
  private func ipv6Payload(
    _ number: UInt8, at start: Int, end: Int, behind count: Int = 0
  ) -> String {
    let hopByHop: UInt8 = 0
    let routing: UInt8 = 43
    let destinationOptions: UInt8 = 60
    guard [hopByHop, routing, destinationOptions].contains(number), count < 4, start + 2 <= end
    else { return number == 44 ? "fragment" : transport(number, at: start, end: end) }
    let length = (Int(bytes[start + 1]) + 1) * 8
    return ipv6Payload(bytes[start], at: start + length, end: end, behind: count + 1)
  }

  /// Describes the transport protocol, with TCP or UDP ports if they were captured.
  private func transport(_ number: UInt8, at start: Int, end: Int) -> String {
    let name = TruncatedFrame.protocolName(number)
    guard number == IPProtocol.tcp || number == IPProtocol.udp, start + 4 <= end else {
      return name
    }
    let source = bytes.span.loadUInt16(at: start)
    return "\(name) \(source) > \(bytes.span.loadUInt16(at: start + 2))"
  }

  private static func protocolName(_ number: UInt8) -> String {
    switch number {
    case IPProtocol.icmp: "ICMP"
    case IPProtocol.tcp: "TCP"
    case IPProtocol.udp: "UDP"
    case IPProtocol.esp: "ESP"
    case 58: "ICMPv6"
    default: "protocol \(number)"
    }
  }
}
