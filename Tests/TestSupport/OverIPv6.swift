// SPDX-License-Identifier: Apache-2.0

public import Inet

extension UnderlayAddress {
  public init(bits: UInt32) { self.init(IPv4Address(bits: bits)) }

  /// Maps an IPv4 address to 2001:db8::a.b.c.d.
  public init(standingFor address: IPv4Address) {
    self.init(IPv6Address(high: 0x2001_0DB8 << 32, low: UInt64(address.bits)))
  }
}

/// Replaces a 20-byte IPv4 header with an IPv6 header using 2001:db8::a.b.c.d addresses, and
/// computes any UDP checksum.
public func overIPv6(_ frame: [UInt8]) -> [UInt8] {
  let length: Int = (Int(frame[16]) << 8 | Int(frame[17])) - 20
  let prefix: [UInt8] = [0x20, 0x01, 0x0D, 0xB8] + [UInt8](repeating: 0, count: 8)
  var addresses: [UInt8] = prefix
  addresses += frame[26..<30]
  addresses += prefix
  addresses += frame[30..<34]
  var payload = [UInt8](frame[34...])
  if frame[23] == 17, length >= 8, length <= payload.count {
    payload.replaceSubrange(6..<8, with: [0, 0])
    var sum: Int = 17 + length
    for (place, byte) in (addresses + payload.prefix(length)).enumerated() {
      sum += Int(byte) << (place % 2 == 0 ? 8 : 0)
    }
    let checksum: Int = 0xFFFF - sum % 0xFFFF
    payload.replaceSubrange(6..<8, with: [UInt8(checksum >> 8), UInt8(checksum & 0xFF)])
  }
  var result = [UInt8](frame[..<12])
  result += [0x86, 0xDD, 0x60 | frame[15] >> 4, frame[15] << 4, 0, 0]
  result += [UInt8(truncatingIfNeeded: length >> 8), UInt8(truncatingIfNeeded: length)]
  result += [frame[23], frame[22]]
  return result + addresses + payload
}
