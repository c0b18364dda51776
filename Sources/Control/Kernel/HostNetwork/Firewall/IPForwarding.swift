// SPDX-License-Identifier: Apache-2.0

internal import Nftables

/// The host's forwarding switch for one address family.
///
/// When Weft enables forwarding, it sets the otherwise unused switch of `lo` to 2. That
/// mark survives restarts and flushed rulesets, and the kernel overwrites it when forwarding is
/// switched again.
package struct IPForwarding {
  static let both: [IPForwarding] = [IPForwarding(family: .ip), IPForwarding(family: .ip6)]

  /// Returns the names of the VPN interfaces that the transit rules separate from other networks.
  package static func unforwardedTunnels(among links: [Link]) -> [String] {
    guard both.contains(where: \.isEnabledByWeft) else { return [] }
    let kinds: Set<String?> = ["wireguard", "tun", "ovpn", "ovpn-dco", "xfrm", "ppp"]
    return links.filter { kinds.contains($0.kind) && $0.masterIndex == nil }.map(\.name)
      .filter { !$0.hasPrefix("weft") }
  }

  let family: NFTFamily

  var isOff: Bool { (try? setting(of: "all").value()) == "0" }

  var isEnabledByWeft: Bool { !isOff && (try? setting(of: "lo").value()) == "2" }

  /// Whether the operator has enabled IPv4 routing for single interfaces.
  func isPartlyOn(_ links: [Link]) -> Bool {
    family == .ip && links.contains { (try? setting(of: $0.name).value()) == "1" }
  }

  func enable(_ links: [Link], marking isMarked: Bool) throws(HostNetworkError) {
    // A router drops learned routes and ignores router advertisements unless `accept_ra` is 2.
    for link in links
    where family == .ip6 && !link.isLoopback && !link.name.hasPrefix(FirewallRules.interface) {
      let accepts = Sysctl("net/ipv6/conf/\(link.name)/accept_ra")
      if try accepts.value() == "1", try setting(of: link.name).value() == "0" {
        try accepts.set("2")
      }
    }
    try setting(of: "all").set("1")
    if isMarked { try setting(of: "lo").set("2") }
  }

  func disable() throws(HostNetworkError) { try setting(of: "all").set("0") }

  /// Leaves forwarding enabled for other software.
  func removeMark() throws(HostNetworkError) { try setting(of: "lo").set("1") }

  private func setting(of interface: String) -> Sysctl {
    Sysctl("net/\(family == .ip ? "ipv4" : "ipv6")/conf/\(interface)/forwarding")
  }
}
