// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Inet
import Testing

@Suite struct StableMACAddressTests {
  private let cards = [MACAddress(bits: 0x5254_0012_3456), MACAddress(bits: 0x0800_27AB_CDEF)]

  @Test func addressIsAlwaysTheSameAndAStations() {
    let drawn = StableMACAddress.draw(from: cards, names: ["hosta", "0123", "weft0"])
    #expect(
      drawn == StableMACAddress.draw(from: cards.reversed(), names: ["hosta", "0123", "weft0"]))
    #expect(drawn.isStation && drawn.bits >> 40 & 3 == 2, "\(drawn) is locally administered")
  }

  /// Cloned hosts may differ in only one NIC address or in their hostname.
  @Test func noTwoHostsHaveOneAddress() {
    var drawn: Set<MACAddress> = []
    for number in 0..<1000 {
      let other = MACAddress(bits: 0x5254_0000_0000 + UInt64(number))
      drawn.insert(StableMACAddress.draw(from: [other], names: ["host", "0123", "weft0"]))
      drawn.insert(
        StableMACAddress.draw(from: [cards[1], other], names: ["host", "0123", "weft0"]))
      drawn.insert(StableMACAddress.draw(from: cards, names: ["host\(number)", "0123", "weft0"]))
      drawn.insert(StableMACAddress.draw(from: cards, names: ["host", "\(number)", "weft0"]))
    }
    #expect(drawn.count == 4000)
    #expect(
      StableMACAddress.draw(from: cards, names: ["ab", "c"])
        != StableMACAddress.draw(from: cards, names: ["a", "bc"]))
  }
}
