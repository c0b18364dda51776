// SPDX-License-Identifier: Apache-2.0

internal import APICore
package import Inet
internal import Nftables

extension FirewallRules {
  /// An overlay address that stands for an external machine, to the clients of one network.
  package struct Import: Equatable, Sendable {
    package struct Port: PortTranslation, Equatable, Sendable {
      package let port: UInt16
      package let target: UInt16
      package let count: UInt16
      let isUDP: Bool

      package init(_ port: UInt16, to target: UInt16, count: UInt16 = 1, isUDP: Bool) {
        (self.port, self.target, self.count, self.isUDP) = (port, target, count, isUDP)
      }
    }

    /// The address, with the prefix length of the clients' subnet.
    let prefix: IPv4Prefix
    let target: IPv4Address
    /// The disjoint subnets of other networks within the clients' subnet.
    private var nested: [IPv4Prefix] = []
    /// The only port that is forwarded; nil for all protocols and ports.
    package var port: Port?
    /// The only clients for which the host routes to other destinations, unless it is a gateway.
    /// Nil stands for all.
    package var routedClients: [IPv4Address]?

    /// `others` are the subnets of any networks.
    package init(_ prefix: IPv4Prefix, to target: IPv4Address, besides others: [IPv4Prefix]) {
      (self.prefix, self.target) = (prefix, target)
      let inside: [IPv4Prefix] = others.filter { $0.length > prefix.length && prefix.covers($0) }
      for subnet in inside.sorted(by: { ($0.address, $0.length) < ($1.address, $1.length) })
      where nested.last?.covers(subnet) != true {
        nested.append(subnet)
      }
    }

    /// Returns where a UDP datagram to a port of the address goes, or nil if it is refused.
    func udpTarget(of number: UInt16) -> SocketAddress? {
      guard let port else { return SocketAddress(target, port: number) }
      return port.isUDP && port.ports.contains(number)
        ? SocketAddress(target, port: port.target(of: number)) : nil
    }

    fileprivate var fromClients: NFTRule {
      NFTRule(
        .fromOverlay, .match(.source, .prefix(prefix)),
        nested.isEmpty ? nil : .matchAny(.source, nested.map(NFTValue.prefix), negated: true))
    }

    fileprivate var translation: NFTRule {
      NFTRule(
        .match(.destination, .address(prefix.address)),
        port.map { .match(.transport, $0.isUDP ? .udp : .tcp) },
        port.map { .match(.destinationPort, .ports($0.ports.numbers)) },
        .dnat(
          .value(.address(target)),
          port: port.flatMap { $0.isRange ? nil : .value(.port($0.target)) }))
    }
  }

  var translatedImports: [Import] { translatesImports ? imports : [] }

  /// The destination NAT of imports, for containers or else for the host's own connections.
  func importTranslations(forContainers: Bool) -> [NFTRule] {
    translatedImports.map {
      forContainers ? $0.fromClients.then(all: $0.translation) : $0.translation
    }
  }

  /// Matches the translated connections, whose replies must return through this host.
  var importedConnections: [NFTRule] {
    translatedImports.map {
      NFTRule(.wasDNATed, .match(.originalDestination, .address($0.prefix.address)))
    }
  }

  /// For forwarded connections that were not translated. Without these rules, the address that the
  /// host took for an import would lead the whole network to every machine on the host's LAN.
  var importRefusals: [NFTRule] {
    var rules: [NFTRule] = translatedImports.map {
      NFTRule(.fromOverlay, .to([$0.prefix.address]), .reject)
    }
    for one in imports where exposure(to: one.prefix.address)?.isGateway != true {
      guard let routed: [NFTValue] = one.routedClients?.map(NFTValue.address) else { continue }
      let rule: NFTRule = one.fromClients.then(
        routed.isEmpty ? nil : .matchAny(.source, routed, negated: true), .drop)
      if !rules.contains(rule) { rules.append(rule) }
    }
    return rules
  }
}
