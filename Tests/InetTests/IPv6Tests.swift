// SPDX-License-Identifier: Apache-2.0

import Inet
import Testing

@Suite struct IPv6Tests {
  /// RFC 4291, section 2.2, and RFC 5952, section 4.
  @Test(arguments: [
    ("2001:DB8:0:0:8:800:200C:417A", "2001:db8::8:800:200c:417a"), ("0:0:0:0:0:0:0:0", "::"),
    ("::1", "::1"), ("ff01::", "ff01::"), ("2001:0db8::0001", "2001:db8::1"),
    ("2001:db8::1:1:1:1:1", "2001:db8:0:1:1:1:1:1"), ("2001:0:0:1:0:0:0:1", "2001:0:0:1::1"),
    ("2001:db8:0:0:1:0:0:1", "2001:db8::1:0:0:1"),
  ])
  func addressIsWrittenInOneWay(text: String, written: String) throws {
    let address = try #require(IPv6Address(text))
    #expect(address.description == written)
    #expect(IPv6Address(written) == address && IPv6Address(bytes: address.bytes) == address)
  }

  @Test(arguments: [
    "", ":", ":::", "1::2::3", "1:2:3:4:5:6:7", "1:2:3:4:5:6:7:8:9", "1:2:3:4::5:6:7:8", "12345::",
    "g::", ":1::", "1::2:", "+1::", "fe80::1%eth0", "[::1]", "192.0.2.1", " ::1",
  ])
  func whatIsNoAddressIsRefused(text: String) { #expect(IPv6Address(text) == nil) }

  @Test(arguments: [
    ("fd00::1/64", "fd00::ffff:ffff:ffff:ffff", "fd00:0:0:1::"),
    ("fd00::/63", "fd00:0:0:1::1", "fd00:0:0:2::"), ("fd00::/65", "fd00::1", "fd00::8000:0:0:0"),
    ("fd00::2/128", "fd00::2", "fd00::3"), ("::/1", "7fff::", "8000::"),
  ])
  func prefixEndsAtItsLength(text: String, inside: String, outside: String) throws {
    let prefix = try #require(IPv6Prefix(text))
    #expect(prefix.description == text)
    #expect(prefix.contains(try #require(IPv6Address(inside))))
    #expect(!prefix.contains(try #require(IPv6Address(outside))))
  }

  @Test(arguments: ["fd00::", "fd00::/", "fd00::/129", "fd00::/-1", "/64", "10.0.0.0/8"])
  func whatIsNoPrefixIsRefused(text: String) { #expect(IPv6Prefix(text) == nil) }

  @Test func underlayAddressKeepsItsFamily() throws {
    let old = try #require(UnderlayAddress("192.0.2.1"))
    let new = try #require(UnderlayAddress("2001:db8::1"))
    #expect(old.ipv4 == IPv4Address("192.0.2.1") && old.bytes == [192, 0, 2, 1] && !old.isIPv6)
    #expect(new.ipv4 == nil && new.bytes.count == 16 && new.isIPv6)
    #expect(UnderlayAddress(bytes: old.bytes) == old && UnderlayAddress(bytes: new.bytes) == new)
    #expect(UnderlayPrefix("::/0")?.contains(old) == false)
    #expect(UnderlayPrefix("0.0.0.0/0")?.contains(new) == false)
    #expect(UnderlayPrefix("192.0.2.0/24")?.contains(old) == true)
    #expect(UnderlayPrefix("2001:db8::/64")?.contains(new) == true)
  }

  @Test func portIsBehindBrackets() {
    for text in ["192.0.2.1:6783", "[2001:db8::1]:6783"] {
      #expect(UnderlaySocketAddress(text)?.description == text)
    }
    for text in ["2001:db8::1:6783", "[2001:db8::1]", "[::1]:65536", "[192.0.2.1]:1", "[::1]]:1"] {
      #expect(UnderlaySocketAddress(text) == nil, "\(text)")
    }
  }
}
