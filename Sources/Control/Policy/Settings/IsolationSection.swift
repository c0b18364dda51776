// SPDX-License-Identifier: Apache-2.0

package import Inet

package final class IsolationSchema: SectionSchema {
  package let header = SectionHeader(
    "isolation",
    help: "Restricts containers to their own addresses and subnets.")

  package enum Scope: String, CaseIterable, Sendable { case allocated, all, off }
  package enum ProtocolAction: String, CaseIterable, Sendable { case pass, drop }

  package let scope: Setting<Scope> = Setting(
    "attachments", .choice(), default: .allocated, reload: .always,
    help: """
      The attachments to isolate. `allocated`: attachments with an address from Weft, Docker or \
      CNI. `all`: also attachments with static addresses. `off`: none. An attachment can opt out.
      """)

  package let subnets: Setting<[IPv4Prefix]> = Setting(
    "subnets",
    .list("a list of IPv4 networks like [\"10.0.0.0/8\"]", atMost: 64) { text in
      guard let prefix = IPv4Prefix(text) else {
        return .bad("is not an IPv4 network with its prefix length")
      }
      guard prefix.address == prefix.network else {
        return .bad(
          "has host bits set; the network is \(prefix.network)/\(prefix.length)")
      }
      return .good(prefix)
    }, default: [], reload: .always,
    help: """
      Subnets outside `ipam.range` and named networks that contain containers of other hosts. Any \
      other source address counts as a machine behind a router and can reach every container.
      """)

  package let ipv6Prefixes: Setting<[IPv6Subnet]> = Setting(
    "ipv6_prefixes",
    .list("a list of prefixes of up to 64 bits like [\"fd00:1::/64\"]", atMost: 64) {
      .parsed(IPv6Subnet($0), or: "is not such a prefix")
    }, default: [], reload: .always,
    help: "IPv6 prefixes that isolated containers may use besides their link-local address.")

  package let otherEtherTypes: Setting<ProtocolAction> = Setting(
    "other_ether_types", .choice(), default: .pass, reload: .always,
    help: "The action for isolated containers' frames that are not IPv4, ARP or IPv6.")

  package let etherTypes: Setting<[UInt16]> = Setting(
    "ether_types",
    .list("a list of EtherTypes from 0x0600 on like [\"0x8100\"]", atMost: 64) { text in
      guard text.hasPrefix("0x"), let type = UInt16(text.dropFirst(2), radix: 16), type >= 0x600
      else {
        return .bad("is not an EtherType")
      }
      return .good(type)
    }, default: [], reload: .always,
    help: "EtherTypes that pass even if `other_ether_types` is `drop`.")
}
