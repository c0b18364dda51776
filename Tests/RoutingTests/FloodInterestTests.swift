// SPDX-License-Identifier: Apache-2.0

import Inet
import Routing
import TestSupport
import Testing

struct FloodInterestTests {
  private let subnet = IPv4Prefix(IPv4Address(bits: 0x0A20_0000), clamping: 12)

  private func interest(blocks: UInt32, groups: UInt32) -> FloodInterest {
    FloodInterest(
      addresses: .init(
        blocks: (0..<blocks).map { IPv4Address(bits: 0x0A20_0010 + 16 * $0) }, subnets: [subnet],
        isolated: [subnet]),
      groups: (0..<groups).map { UnderlayAddress(IPv4Address(bits: 0xEF00_0001 + $0)) },
      wantsAllGroups: false)
  }

  @Test func theFormatNeverChanges() {
    let one = interest(blocks: 1, groups: 1)
    let bytes = hexadecimal(
      "00" + "00010a200010" + "00010a2000000c" + "00010a2000000c"
        + "000100000000000000000000ffffef000001")
    #expect(one.bytes == bytes && FloodInterest(bytes: bytes + [7]) == one)
    #expect(bytes.indices.allSatisfy { FloodInterest(bytes: Array(bytes[..<$0])) == nil })
  }

  @Test func aHostBeyondALimitWantsAll() {
    let (full, beyond) = (
      interest(blocks: 1024, groups: 1024), interest(blocks: 1025, groups: 1025)
    )
    #expect(full.addresses != nil && !full.wantsAllGroups)
    #expect(beyond.addresses == nil && beyond.wantsAllGroups)
    for one in [full, beyond] { #expect(FloodInterest(bytes: one.bytes) == one) }
  }
}
