// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Nftables

/// Gets container traffic through the firewall chains of other software.
///
/// The iptables `filter` table is shared by convention, so Weft adds accept rules to `DOCKER-USER`
/// (or else `FORWARD`), and to `INPUT` for DNS. Any other blocking chain is reported with the
/// command that fixes it.
package struct ThirdPartyFirewalls {
  /// One of Weft's accept rules, in the form that is written and the form that is read back.
  private struct AcceptRule {
    let match: NFTRule
    let conditions: [ChainRule.Condition]
  }

  private static let interface: String = FirewallRules.interface
  /// The comment that identifies Weft's rules.
  private static let comment: String = "weft"

  private let rules: FirewallRules
  /// The interface of the default route.
  private let uplink: String?
  private let isIPv6: Bool

  init(_ rules: FirewallRules, uplink: String?, isIPv6: Bool = false) {
    self.isIPv6 = isIPv6
    self.rules = rules
    self.uplink = uplink
  }

  // MARK: Weft's accept rules

  /// Returns the commands that sync Weft's rules in the `filter` table; empty if up to date.
  func commands(for ruleset: ThirdPartyRuleset) -> [NFTCommand] {
    guard
      let table = ruleset.tables.first(where: {
        $0.family == (isIPv6 ? "ip6" : "ip") && $0.name == "filter"
      })
    else { return [] }
    func closes(_ name: String) -> Bool {
      table.bases.contains { $0.name == name && $0.drops }
        || table.chains[name]?.contains { table.refusesAll($0) } == true
    }
    let hasDocker = table.chains["FORWARD"]?.prefix { !table.refusesAll($0) }
      .contains { $0.action == .jump("DOCKER-USER") }
    let wanted: KeyValuePairs<String, [AcceptRule]> = [
      "DOCKER-USER": hasDocker == true ? forwarding : [],
      "FORWARD": hasDocker != true && closes("FORWARD") ? forwarding : [],
      "INPUT": closes("INPUT") ? names : [],
    ]
    return wanted.flatMap { Self.commands(for: $1, in: $0, of: table) }
  }

  /// Places Weft's rules after the operator's, but before any final catch-all.
  ///
  /// A catch-all drop in `DOCKER-USER` ends the operator's allow list for containers, so Weft's
  /// rules stay after it.
  private static func commands(
    for wanted: [AcceptRule], in chain: String, of table: ThirdPartyRuleset.Table
  ) -> [NFTCommand] {
    let present = table.chains[chain] ?? []
    let end = present.firstIndex { rule in
      // ufw logs every packet that reaches its logging chain as blocked.
      chain != "DOCKER-USER" && table.refusesAll(rule)
        || rule.conditions.isEmpty && rule.action == .return
        || rule.action == .jump("ufw-after-logging-\(chain.lowercased())")
    }
    let ours = present.filter { $0.comment == comment }
    let reached = present.prefix(end ?? present.count).filter { $0.comment == comment }
    guard ours != reached || ours.map(\.conditions) != wanted.map(\.conditions) else { return [] }
    let next: UInt64? = end.map { present[$0].handle }
    let deletions: [NFTCommand] = ours.map { .deleteRule(handle: $0.handle, chain: chain) }
    return deletions
      + wanted.map {
        .addRule($0.match.then(.accept).commented(comment), chain: chain, before: next)
      }
  }

  private var forwarding: [AcceptRule] {
    guard !rules.isEmpty else { return [] }
    return [
      AcceptRule(match: NFTRule(.fromOverlay), conditions: [.word(.input, [Self.interface])]),
      AcceptRule(match: NFTRule(.toOverlay), conditions: [.word(.output, [Self.interface])]),
    ]
  }

  /// The DNS accept rules, one per query type because iptables cannot list rules with sets.
  private var names: [AcceptRule] {
    queries.compactMap { query in
      guard let input = query.input, let server = query.destination, let port = query.port else {
        return nil
      }
      return AcceptRule(
        match: NFTRule(
          .match(.inputInterface, .name(input)), .match(.destination, .address(server.address)),
          .match(.transport, query.isUDP ? .udp : .tcp), .match(.destinationPort, .port(port))),
        conditions: [
          .word(.input, [input]), .number(.destination, [server.numbers]),
          .word(.transport, [query.transport]), .number(.port, [UInt32(port)...UInt32(port)]),
        ])
    }
  }

  // MARK: Blocking chains

  /// The DNS queries that must pass. Includes Docker's bridges, as its DNS setting is global.
  private var queries: [SimulatedPacket] {
    guard let server = rules.nameServer else { return [] }
    let own = rules.exposures.map { (address: $0.prefix.address, subnet: IPv4Prefix?($0.prefix)) }
    let further = server.addresses.filter { !rules.isEmpty && $0.bits >> 24 != 127 && $0.bits != 0 }
    let resolver: [IPv4Address] = [rules.bridgesResolver].compactMap(\.self)
    return (own + (further + resolver).map { ($0, nil) }).flatMap { address, subnet in
      // Overlay queries to the resolver address bypass the host stack.
      ((resolver.contains(address) ? [] : [Self.interface]) + rules.dockerBridges).flatMap {
        input in
        [true, false].map { isUDP in
          var query = SimulatedPacket(.input, by: input, isUDP: isUDP, port: server.port)
          query.source = input == Self.interface ? subnet : nil
          query.destination = IPv4Prefix(address, clamping: 32)
          return query
        }
      }
    }
  }

  /// All traffic that must pass, with a description for messages.
  private var needs: [(packet: SimulatedPacket, title: String)] {
    let hasServices = !rules.redirections.isEmpty || !rules.hostFrontends.isEmpty
    return namesNeeds
      + rules.exposures.flatMap { exposure in
        var outwards = SimulatedPacket(.forward, by: Self.interface, isUDP: false, port: nil)
        (outwards.source, outwards.output) = (exposure.prefix, uplink)
        var inwards = SimulatedPacket(.forward, by: uplink, isUDP: false, port: nil)
        (inwards.destination, inwards.output) = (exposure.prefix, Self.interface)
        inwards.isTranslated = true
        var own = SimulatedPacket(.output, by: Self.interface, isUDP: false, port: nil)
        own.destination = exposure.prefix
        return ([outwards] + (hasServices ? [inwards] : []))
          .map { ($0, "what this host forwards for containers") }
          + [(own, "what this host sends to containers")]
      }
  }

  private var namesNeeds: [(packet: SimulatedPacket, title: String)] {
    queries.map { ($0, "containers' DNS queries to port \($0.port ?? 0)") }
  }

  /// Returns a status message, with a fix, for each firewall that drops required traffic.
  func blockers(in ruleset: ThirdPartyRuleset) -> [String] {
    var needs: [(packet: SimulatedPacket, title: String)] = needs
    for place in needs.indices where isIPv6 {
      // Only IPv4 address matches are parsed.
      (needs[place].packet.source, needs[place].packet.destination) = (nil, nil)
      needs[place].packet.isIPv6 = true
      needs[place].title += " in IPv6"
    }
    return Self.blockers(to: needs, in: ruleset)
  }

  /// Returns messages about firewalls that drop DNS queries, when Weft does not manage the
  /// firewall.
  package static func blockers(
    to server: FirewallRules.DNSListener, in ruleset: ThirdPartyRuleset
  ) -> [String] {
    guard var netlink = try? NetlinkSocket(), let links = try? netlink.links(),
      let own = links.first(where: { $0.name == interface }),
      let addresses = try? netlink.addresses(of: own.index)
    else { return [] }
    var rules = FirewallRules()
    rules.exposures = addresses.map { FirewallRules.ExposedAddress($0.prefix, masquerades: false) }
    rules.nameServer = server
    rules.dockerBridges = FirewallRules.dockerBridges(among: links)
    return blockers(to: ThirdPartyFirewalls(rules, uplink: nil).namesNeeds, in: ruleset)
  }

  private static func blockers(
    to needs: [(packet: SimulatedPacket, title: String)], in ruleset: ThirdPartyRuleset
  ) -> [String] {
    let found = needs.flatMap { need in
      ruleset.blockers(to: need.packet).filter(\.isCertain).map { (need: need, blocker: $0) }
    }
    return found.map(\.blocker.owner).distinct.map { owner in
      let theirs = found.filter { $0.blocker.owner == owner }
      let commands =
        theirs.flatMap { $0.blocker.opening(for: $0.need.packet) }
        + theirs.flatMap(\.blocker.closingCommands)
      return "\(owner) drops \(theirs.map(\.need.title).distinct.joined(separator: ", and "));"
        + " run: \(commands.distinct.joined(separator: " && "))"
    }
  }
}

extension [String] {
  /// The elements without duplicates, in their original order.
  fileprivate var distinct: [String] {
    var seen: Set<String> = []
    return filter { seen.insert($0).inserted }
  }
}
