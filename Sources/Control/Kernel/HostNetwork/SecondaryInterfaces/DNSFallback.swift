// SPDX-License-Identifier: Apache-2.0

package import Inet
internal import Nftables

/// The host's table that leads Docker's queries for a second DNS server to an upstream server, and
/// refuses them unless their sender is listed (docs/internals/decisions/069-without-weftd.md).
/// Its `DNSQuestionFilter` keeps the cluster's names from that server and, while weftd sends no
/// heartbeats, from all other servers.
package struct DNSFallback: Equatable, Sendable {
  package struct Client: Hashable, Sendable {
    let bridge: String
    package let address: IPv4Address

    package init(bridge: String, address: IPv4Address) {
      (self.bridge, self.address) = (bridge, address)
    }

    var element: NFTElement { NFTElement([.name(bridge), .address(address)]) }
  }

  package enum Upstream: Equatable, Sendable {
    case routed(IPv4Address)
    /// A server behind the host's own resolver. Docker also falls back after a SERVFAIL, which may
    /// be that resolver's verdict, so this server is used only while weftd sends no heartbeats.
    case lastResort(IPv4Address)
    /// A server in 127.0.0.0/8. Queries are routed to `host`, which is another local address.
    case loopback(IPv4Address, host: IPv4Address)
  }

  static let table = NFTTable(.ip, "weft_dns")
  private static let clientSet = NFTSet("clients", key: [.inputInterface, .source])
  private static let heartbeatSet = NFTSet("heartbeat", key: [.destinationPort], kind: .dynamic)
  /// Less than the 4 s for which Docker waits for Weft's resolver.
  private static let heartbeatSeconds: Int = 3
  /// 127.0.87.55, the client that a loopback server sees, and the destination of heartbeats.
  static let loopbackAddress = IPv4Address(bits: 0x7F00_5737)
  private static let loopbackClient: NFTValue = .address(loopbackAddress)

  private let address: IPv4Address
  /// The addresses at which weftd itself may answer on Docker's bridges.
  private let resolvers: [IPv4Address]
  package var upstream: Upstream?
  package var clients: Set<Client> = []
  package var filter: DNSQuestionFilter

  package init(at address: IPv4Address, resolvers: Set<IPv4Address>, filter: DNSQuestionFilter) {
    self.address = address
    self.resolvers = resolvers.union([address]).sorted()
    self.filter = filter
  }

  var contents: NFTContents {
    var contents = NFTContents(chains: chains)
    contents.sets = [Self.clientSet: Set(clients.map(\.element)), Self.heartbeatSet: []]
    return contents
  }

  private var chains: [NFTChain] {
    let query = NFTRule(.match(.destination, .address(address)))
    // NAT sees only the first packet, and a connection may be older than its client's policy.
    let revoked: NFTRule = query.then(
      .wasDNATed, .lookup([.inputInterface, .source], in: Self.clientSet.name, negated: true))
    let common: [NFTChain] =
      filter.chains + [
        NFTChain("refuse", .filter(.forward, priority: -10), rules: [query.then(.reject)]),
        NFTChain("questions", .filter(.prerouting, priority: -115), rules: filterRules),
        NFTChain("revoke", .filter(.prerouting, priority: -120), rules: [revoked.then(.drop)]),
        Self.heartbeats,
      ]
    switch upstream {
    case nil: return common
    case .routed(let server): return common + [translate(query, to: server)]
    case .lastResort(let server): return common + [translate(query, to: server, if: Self.isSilent)]
    case .loopback(let server, let host):
      return common + [translate(query, to: host)] + deliver(to: server, from: host)
    }
  }

  /// Matches a query while weftd sends no heartbeats.
  private static let isSilent: NFTStatement = .lookup(
    [.destinationPort], in: heartbeatSet.name, negated: true)

  private static let clientQueries: [NFTRule] = [NFTValue.udp, .tcp].map {
    NFTRule(
      .match(.transport, $0), .match(.destinationPort, .port(53)),
      .lookup([.inputInterface, .source], in: clientSet.name))
  }

  /// These precede NAT, because br_netfilter would send a TCP reset without reversing it.
  private var filterRules: [NFTRule] {
    Self.clientQueries.flatMap { (query: NFTRule) -> [NFTRule] in
      let toFallback: NFTRule = query.then(.match(.destination, .address(address)))
      let toOthers: NFTRule = query.then(
        Self.isSilent, .matchAny(.destination, resolvers.map { .address($0) }, negated: true))
      return [
        toFallback.then(.jump(DNSQuestionFilter.singleLabelChain)),
        toFallback.then(.jump(DNSQuestionFilter.clusterChain)),
        toOthers.then(.jump(DNSQuestionFilter.clusterChain)),
      ]
    }
  }

  /// Unlike a transaction, a packet leaves the ruleset's generation alone, and so causes no audits.
  private static var heartbeats: NFTChain {
    let rule = NFTRule(
      .match(.destination, loopbackClient), .match(.transport, .udp),
      .match(.destinationPort, .port(53)),
      .updateTuple(set: heartbeatSet.name, [.destinationPort], seconds: heartbeatSeconds), .drop)
    return NFTChain("heartbeats", .filter(.output, priority: -310), rules: [rule])
  }

  private func translate(
    _ query: NFTRule, to server: IPv4Address, if condition: NFTStatement? = nil
  ) -> NFTChain {
    let rules: [NFTRule] = Self.clientQueries.map {
      query.then(all: $0).then(condition, .dnat(.value(.address(server))))
    }
    return NFTChain("translate", .nat(.prerouting, priority: -110), rules: rules)
  }

  /// The kernel routes no loopback address from or to a bridge. The server's address is therefore
  /// written after routing, and taken out of the response before conntrack.
  private func deliver(to server: IPv4Address, from host: IPv4Address) -> [NFTChain] {
    let query = NFTRule(
      .match(.originalDestination, .address(address)), .match(.direction, .original), .wasDNATed)
    let response = NFTRule(
      .match(.destination, Self.loopbackClient), .setSource(.address(host)))
    return [
      NFTChain(
        "loopback_client", .nat(.input, priority: 90),
        rules: [query.then(.snat(.value(Self.loopbackClient)))]),
      NFTChain(
        "loopback_server", .filter(.input, priority: 200),
        rules: [query.then(.setDestination(.address(server)))]),
      NFTChain("loopback_response", .filter(.output, priority: -300), rules: [response]),
    ]
  }
}

/// The host's side of a `DNSFallback`.
package protocol DNSFallbackHost: AnyObject {
  /// Returns the contents of a resolv.conf; nil if it cannot be read.
  func resolverFile(at path: String) -> [UInt8]?
  /// Whether the table exists, whichever daemon has installed it.
  func hasTable() throws(HostNetworkError) -> Bool
  /// Makes the table equal to `fallback`; nil removes the table.
  func install(_ fallback: DNSFallback?) throws(HostNetworkError)
  /// Tells the table that weftd is running, for a few seconds.
  func sendHeartbeat()
  /// Restores the table if others have changed it since `install`.
  func repair() throws(HostNetworkError)
}
