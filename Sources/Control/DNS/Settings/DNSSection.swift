// SPDX-License-Identifier: Apache-2.0

package import DNS
package import Inet

package final class DNSSchema: SectionSchema {
  package let header = SectionHeader(
    "dns", feature: "mesh",
    help: "DNS names for containers. Needs `[mesh]`.")

  package enum NameDomain: Hashable, Sendable {
    /// The setting is the empty string.
    case nothing
    case domain(DomainName)
  }

  package let domain: Setting<NameDomain?> = Setting(
    "domain",
    .text("a domain like \"weave.local\", or \"\"") { text in
      if text.isEmpty { return .good(.nothing) }
      let isPlain = text.utf8.allSatisfy {
        48...57 ~= $0 || 97...122 ~= $0 | 0x20 || "-_.".utf8.contains($0)
      }
      guard isPlain, text != ".", text.utf8.count <= 200, let domain = DomainName(text) else {
        return .bad("is not a domain")
      }
      return .good(.domain(domain))
    }, unset: "weave.local",
    help: "The domain of container names, the same on all hosts; \"\" disables DNS on this host.")

  package let addresses: Setting<[IPv4Address]> = Setting(
    "addresses",
    .list("a list of this host's addresses like [\"127.0.0.1\"], or [\"0.0.0.0\"]", atMost: 64) {
      text in
      guard let address = IPv4Address(text),
        address.isUnicast || [0, 127].contains(address.bits >> 24)
      else {
        return .bad("is not an address that a host can have")
      }
      return .good(address)
    }, default: [],
    help: "Addresses to listen on besides the host's address from `weft expose`.")

  package let port: Setting<UInt16> = Setting(
    "port", .integer(1...65535), default: 53,
    help: "The UDP and TCP port to listen on. Standard resolvers only query port 53.")

  package let timeToLive: Setting<UInt32> = Setting(
    "ttl_seconds", .integer(0...86_400), default: 1,
    help: "The TTL of answers.")

  package let resolverFile: Setting<String> = Setting(
    "resolv_conf", .filePath, default: "/etc/resolv.conf",
    help: "The file that lists the upstream servers for all other names. Reread when it changes.")

  package let egressGraceSeconds: Setting<Int> = Setting(
    "egress_grace_seconds", .integer(1...604_800), default: 3600,
    help: "How long egress by name allows an unused address after the TTL of its record has ended.")
}
