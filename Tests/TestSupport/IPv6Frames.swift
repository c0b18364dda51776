// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The cluster's prefix in tests, fd00:1:2:3:4:5::/96.
public let testPrefix = ContainerIPv6Prefix(
  of: IPv6Address(high: 0xFD00_0001_0002_0003, low: 0x4_0005 << 32))
/// The prefix of external hosts in tests, 2001:db8::/96.
public let outsidePrefix = ContainerIPv6Prefix(of: IPv6Address(high: 0x2001_0DB8 << 32, low: 0))

/// Maps an IPv4 address to IPv6. Addresses from 128.0.0.0 up are external.
public func inIPv6(_ address: IPv4Address) -> IPv6Address {
  (address.bits >> 31 == 0 ? testPrefix : outsidePrefix).address(of: address)
}

/// Translates an unfragmented IPv4 frame to IPv6 (RFC 7915), with valid checksums.
///
/// `headers` lists extension headers as their type and the bytes after the next-header field.
public func inIPv6(_ frame: [UInt8], behind headers: [(UInt8, [UInt8])] = []) -> [UInt8] {
  let addresses = [26, 30].flatMap { place in
    inIPv6(IPv4Address(bits: frame[place..<place + 4].reduce(0) { $0 << 8 | UInt32($1) })).bytes
  }
  var payload = Array(frame[(14 + Int(frame[14] & 15) * 4)...])
  let transport: UInt8 = frame[23] == 1 ? 58 : frame[23]
  if transport == 58 { payload[0] = [8: 128, 0: 129, 3: 1][payload[0]] ?? payload[0] }
  if let place = [6: 16, 17: 6, 58: 2][transport] {
    payload.replaceSubrange(place..<place + 2, with: [0, 0])
    let sum = internetChecksum(
      addresses + octets(UInt16(payload.count)) + [0, transport] + payload)
    payload.replaceSubrange(place..<place + 2, with: octets(sum == 0 ? UInt16.max : sum))
  }
  let numbers = headers.map(\.0) + [transport]
  payload = zip(numbers.dropFirst(), headers).flatMap { [$0] + $1.1 } + payload
  let start: [UInt8] = [0x86, 0xDD, 0x60 | frame[15] >> 4, frame[15] << 4, 0, 0]
  let rest: [UInt8] = octets(UInt16(payload.count)) + [numbers[0], 64] + addresses + payload
  return Array(frame[..<12]) + start + rest
}

extension FrameBuilder {
  /// An ICMPv6 message; `body` follows the checksum.
  public func icmpv6(type: UInt8, code: UInt8 = 0, _ body: [UInt8]) -> [UInt8] {
    inIPv6(ipv4(protocolNumber: 58, payload: [type, code, 0, 0] + body))
  }

  /// A neighbour solicitation (135) or advertisement (136) with a link-layer address option.
  public func neighbour(
    _ type: UInt8, of target: IPv4Address, at mac: MACAddress? = nil, flags: UInt8 = 0
  ) -> [UInt8] {
    let option: [UInt8] = [type - 134, 1] + octets((mac ?? sourceMAC).bits, 6)
    var frame = icmpv6(type: type, [flags, 0, 0, 0] + inIPv6(target).bytes + option)
    frame[21] = 255
    return frame
  }

  /// Replaces an IPv6 frame's source with the link-local address of `sourceMAC`.
  public func fromLinkLocal(_ frame: [UInt8]) -> [UInt8] {
    let mac = octets(sourceMAC.bits, 6)
    let own: [UInt8] =
      octets(0xFE80 << 48, 8) + [mac[0] ^ 2, mac[1], mac[2], 0xFF, 0xFE] + mac[3...]
    return Array(frame[..<22]) + own + frame[38...]
  }
}
