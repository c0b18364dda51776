// SPDX-License-Identifier: Apache-2.0

package import Inet
internal import Nftables

/// Leads the DNS queries of a container with secondary interfaces to Weft's resolver.
///
/// Docker's embedded server may forward queries from the host's network namespace, where no rule of
/// the container applies, so that server is bypassed too: for all queries, or for certain names.
package struct DNSRedirect: Equatable, Sendable {
  package enum Scope: Sendable {
    /// Only completes the queries that were redirected earlier.
    case responses
    /// Redirects all queries but those to Docker's server, which forwards from the same namespace.
    case externalServers
    case allServers
  }

  static let dockerServer = IPv4Address(bits: 0x7F00_000B)
  private static let docker: NFTValue = .address(dockerServer)

  package var scope: Scope
  /// The names whose UDP queries bypass Docker's server in every scope.
  package var names: [String] = []
  let resolver: SocketAddress
  /// An overlay address of the container. If nil, queries are blocked rather than redirected.
  var source: IPv4Address?
  /// Whether rules set the source address of queries to 127.0.0.11. If false, the caller must add a
  /// route with `source` as its preferred source.
  var rewritesPackets: Bool = true

  package init(_ scope: Scope, to resolver: SocketAddress, from source: IPv4Address?) {
    (self.scope, self.resolver, self.source) = (scope, resolver, source)
  }

  func chains(exempting interfaces: [InterfaceIndex]) -> [NFTChain] {
    let toDocker = NFTRule(.ipVersion(.ip), .match(.destination, Self.docker))
    let translation: NFTStatement = .dnat(
      .value(.address(resolver.address)), port: .value(.port(resolver.port)))
    var (chains, translations): ([NFTChain], [NFTRule]) = ([], [])
    if scope == .allServers {
      // Docker's server also answers at its real port.
      chains.append(
        NFTChain("dns_docker", .filter(.prerouting, priority: -300), rules: [toDocker.then(.drop)]))
    }
    guard let source else { return chains }
    // The kernel does not route a loopback source off the host, and source NAT follows routing. The
    // address is therefore rewritten before conntrack, and restored after it.
    let responses: [NFTRule] = Self.dns(.sourcePort).map {
      $0.then(
        .match(.source, Self.docker), .match(.destination, .address(source)),
        .setDestination(.localhost))
    }
    if rewritesPackets {
      chains.append(NFTChain("dns_responses", .filter(.input, priority: 200), rules: responses))
    }
    if scope == .allServers {
      let queries: [NFTRule] = Self.dns(.destinationPort).map {
        $0.then(.match(.destination, Self.docker))
      }
      let rewrites: [NFTRule] = queries.map { $0.then(.setSource(.address(source))) }
      if rewritesPackets {
        chains.append(NFTChain("dns_queries", .filter(.output, priority: -300), rules: rewrites))
      }
      translations += queries.map { $0.then(translation) }
    }
    if scope != .allServers, !names.isEmpty {
      let query: NFTRule = Self.dns(.destinationPort)[0].then(.match(.destination, Self.docker))
      // The new source also keeps the socket's other queries in a separate conntrack entry.
      let action: NFTStatement = rewritesPackets ? .setSource(.address(source)) : translation
      let rules: [NFTRule] = names.flatMap(Self.questions).map { query.then($0, action) }
      if rewritesPackets {
        chains.append(NFTChain("dns_queries", .filter(.output, priority: -300), rules: rules))
        translations.append(query.then(.match(.source, .address(source)), translation))
      } else {
        translations += rules
      }
    }
    if scope != .responses {
      translations += ([PolicyTableBuilder.loopback] + interfaces).map {
        NFTRule(.match(.outputIndex, .index($0)), .accept)
      }
      translations += Self.dns(.destinationPort).map { $0.then(translation) }
    }
    let masquerade = NFTRule(
      .ipVersion(.ip), .match(.destination, .address(resolver.address)), .wasDNATed, .masquerade)
    // Docker's own NAT rules have the priorities -100 and 100.
    return chains + [
      NFTChain("dns_destination", .nat(.output, priority: -110), rules: translations),
      NFTChain("dns_source", .nat(.postrouting, priority: 90), rules: [masquerade]),
    ]
  }

  /// Matches the UDP queries for a name; none if the name is too long for a rule.
  private static func questions(for name: String) -> [NFTStatement] {
    let labels: [Substring.UTF8View] = name.split(separator: ".").map(\.utf8)
    guard name.utf8.count < 200, labels.allSatisfy({ $0.count < 64 }) else { return [] }
    let wire: [UInt8] = labels.flatMap { [UInt8($0.count)] + $0 } + [0]
    // A dotted name may also exist in the public DNS, so only its A (1) and AAAA (28) queries
    // match. The name of a reverse lookup matches only PTR (12) queries.
    let types: [[UInt8]] =
      name.hasSuffix(".in-addr.arpa") ? [[0, 12]] : labels.count > 1 ? [[0, 1], [0, 28]] : [[]]
    // The question follows the headers of UDP and DNS (RFC 1035, section 4.1).
    return types.map { .transportText(wire + $0, offset: 8 + 12) }
  }

  private static func dns(_ port: NFTField) -> [NFTRule] {
    [NFTValue.udp, .tcp].map {
      NFTRule(.ipVersion(.ip), .match(.transport, $0), .match(port, .port(53)))
    }
  }
}
