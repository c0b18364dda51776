// SPDX-License-Identifier: Apache-2.0

import Inet
import Testing

struct ContainerIPv6PrefixTests {
  @Test func addressesAndSubnetsGoThereAndBack() throws {
    let prefix = try #require(ContainerIPv6Prefix("2001:db8:7::/48"))
    let own = try #require(IPv4Prefix("10.32.1.2/24"))
    #expect("\(prefix) \(prefix.prefix(of: own))" == "2001:db8:7::/96 2001:db8:7::a20:102/120")
    #expect(prefix.embedded(in: prefix.address(of: own.address)) == own.address)
    for (network, embedded) in [
      ("::/0", "0.0.0.0/0"), ("2001:db8:7::/96", "0.0.0.0/0"),
      ("2001:db8:7::a20:0/108", "10.32.0.0/12"),
      ("2001:db8:7::1:a20:0/108", nil), ("2001:db8:8::/48", nil),
    ] {
      #expect(prefix.embedded(in: try #require(IPv6Prefix(network)))?.description == embedded)
    }
  }

  /// All Weft versions must derive the same prefix.
  @Test func automaticPrefixIsAUniqueLocalOneOfTheRange() throws {
    let prefixes = ["10.32.0.0/12", "10.32.0.0/13"].compactMap { IPv4Prefix($0) }.map(
      ContainerIPv6Prefix.init(derivedFrom:))
    #expect("\(prefixes[0])" == "fdb5:3eb1:3944::/96" && prefixes[1] != prefixes[0])
  }
}
