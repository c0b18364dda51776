// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Inet
internal import Nftables

/// Identifies the UDP flows whose NAT no longer matches the current rules.
struct StaleNATFlowMatcher {
  /// The parts of the firewall rules that affect UDP NAT.
  struct Translations: Equatable {
    /// The service frontends by original destination; 0.0.0.0 matches any host address.
    fileprivate var hostFrontends: [SocketAddress: ServiceFrontend] = [:]
    /// The frontends with ranges of ports, in the order of their rules.
    fileprivate let ranges: [ServiceFrontend]
    fileprivate let exposures: [FirewallRules.ExposedAddress]
    fileprivate let prefix: ContainerIPv6Prefix?
    fileprivate let imports: [IPv4Address: FirewallRules.Import]

    var frontends: [SocketAddress] {
      Array(hostFrontends.keys)
        + ranges.map(\.key).flatMap { key in
          key.ports.numbers.map { SocketAddress(key.address ?? IPv4Address(bits: 0), port: $0) }
        }
    }

    init(_ rules: FirewallRules) {
      (exposures, prefix) = (rules.exposures, rules.prefix)
      // The clients change with every container, and each change would start a sweep.
      imports = rules.translatedImports.reduce(into: [:]) {
        $0[$1.prefix.address] = FirewallRules.Import($1.prefix, to: $1.target, besides: [])
        $0[$1.prefix.address]?.port = $1.port
      }
      ranges = (rules.redirected + rules.hostFrontends).filter {
        $0.key.transport == .udp && $0.key.isRange
      }
      // As in the rules, host-local ports override cluster-wide ones.
      let published: [ServiceFrontend] = rules.publications.reversed().flatMap {
        $0.udpFrontends(in: rules.prefix)
      }
      for one in rules.hostFrontends + rules.redirected + published
      where one.key.transport == .udp && !one.key.isRange {
        hostFrontends[SocketAddress(one.key.address ?? IPv4Address(bits: 0), port: one.key.port)] =
          one
      }
    }
  }

  /// The rules that existing flows were created under, or nil if unknown.
  let before: Translations?
  /// Frontends that were installed since the last sweep, and whose targets are unknown.
  let formerFrontends: Set<SocketAddress>
  /// The NAT rules now installed.
  let now: Translations
  /// The addresses of the host.
  let local: Set<IPv4Address>

  /// The placeholder for all of the host's non-overlay IPv6 addresses.
  static let localIPv6Placeholder = IPv4Address(bits: 0xC000_0201)

  /// Returns the placeholder for a host address that a port is bound to. It lies in 0.0.0.0/8,
  /// which no flow uses, and is valid only within this process.
  static func placeholder(for address: IPv6Address) -> IPv4Address {
    IPv4Address(bits: UInt32(truncatingIfNeeded: address.hashValue) >> 8 | 1)
  }

  /// Returns a mapping that lets IPv6 flows be checked as IPv4. Unknown addresses share one
  /// placeholder.
  static func shortening(
    for rules: [Translations], own: Set<IPv6Address>
  ) -> ConntrackFlow.IPv6Mapping {
    let named = rules.flatMap { Array($0.hostFrontends.values) + $0.ranges }.flatMap {
      $0.ipv6 ?? [:]
    }.map { ($1, $0) }
    let known: [IPv6Address: IPv4Address] = Dictionary(named) { $1 }
    let prefix: ContainerIPv6Prefix? = rules.compactMap(\.prefix).last
    return { address in
      prefix?.embedded(in: address) ?? known[address]
        ?? (own.contains(address) ? localIPv6Placeholder : .defaultRouteProbe)
    }
  }

  func contains(_ flow: ConntrackFlow) -> Bool {
    if let imported = now.imports[flow.asked.address] {
      return imported.udpTarget(of: flow.asked.port) != flow.target
    }
    if before?.imports[flow.asked.address] != nil { return true }
    let (old, new) = (before.flatMap { entrance(of: flow, $0) }, entrance(of: flow, now))
    let isTranslated = flow.target != flow.asked
    if let new {
      guard new.leads(to: flow.target) else { return isTranslated || !new.targets.isEmpty }
      if let old, (old.localTargets == nil) != (new.localTargets == nil) { return true }
    } else if isTranslated, old?.leads(to: flow.target) == true || wasFrontend(flow.asked) {
      return true
    }
    let isMasqueraded = flow.seen.address != flow.client.address
    if isMasqueraded, !local.contains(flow.seen.address),
      before?.exposures.contains(where: { $0.prefix.address == flow.seen.address }) == true
    {
      return true
    }
    return !isTranslated && masquerades(flow).map { $0 != isMasqueraded } == true
  }

  private func wasFrontend(_ destination: SocketAddress) -> Bool {
    formerFrontends.contains(destination)
      || local.contains(destination.address)
        && formerFrontends.contains(SocketAddress(IPv4Address(bits: 0), port: destination.port))
  }

  private func entrance(of flow: ConntrackFlow, _ translations: Translations) -> ServiceFrontend? {
    if let exact = translations.hostFrontends[flow.asked] { return exact }
    let isLocal: Bool = local.contains(flow.asked.address)
    let anywhere = SocketAddress(IPv4Address(bits: 0), port: flow.asked.port)
    if isLocal, let single = translations.hostFrontends[anywhere] { return single }
    // A running call keeps its port when a client on the host draws the same one.
    let isTranslated: Bool = flow.target != flow.asked
    return translations.ranges.filter {
      $0.key.address.map { $0 == flow.asked.address }
        ?? (isLocal && flow.asked.address != .localhost)
    }
    .compactMap { $0.narrowed(to: flow.asked.port, evenIfExcluded: isTranslated) }.first
  }

  /// Whether a flow forwarded into or out of an overlay subnet should be masqueraded. Nil for other
  /// flows, or if the subnet's setting is unchanged.
  private func masquerades(_ flow: ConntrackFlow) -> Bool? {
    let ends = [flow.client.address, flow.target.address]
    guard local.isDisjoint(with: ends), flow.target.address.isUnicast else { return nil }
    let crossed = now.exposures.filter {
      $0.prefix.contains(ends[0]) != $0.prefix.contains(ends[1])
    }
    guard let narrowest = crossed.max(by: { $0.prefix.length < $1.prefix.length }),
      before?.exposures.contains(narrowest) != true
    else { return nil }
    // If Weft did not masquerade before, any NAT on this flow belongs to other software.
    let wasOurs: Bool = before?.exposures.contains(where: \.masquerades) == true
    return narrowest.masquerades || wasOurs ? narrowest.masquerades : nil
  }
}

extension StaleNATFlowMatcher {
  /// Returns the UDP frontends in the table that an earlier daemon left, keyed like `Translations`.
  static func installedFrontends(isIPv6: Bool) throws(HostNetworkError) -> Set<SocketAddress> {
    let table: NFTTable = FirewallRules.table(isIPv6: isIPv6)
    let anyAddress = IPv4Address(bits: 0)
    var netlink = try NetlinkSocket(family: .netfilter)
    var found: Set<SocketAddress> = []
    // Each frontend of a service has a chain, named by `ServiceFrontend.Key.name`.
    let chains: [String] = try netlink.dump(NftablesQuery(kind: .chain, table: table)) {
      $0[type: 3]?.text
    }
    guard !chains.isEmpty else { return found }
    for parts in chains.map({ $0.split(separator: "_") }) where parts.count == 3 {
      guard parts[0] == "udp", let port = UInt16(parts[2]) else { continue }
      found.insert(SocketAddress(IPv4Address(String(parts[1])) ?? anyAddress, port: port))
    }
    // Each published port and port forward has a rule for the host's own connections.
    for rule in try ChainRule.read(chain: "own", of: table)
    where rule.conditions.contains(.word(.transport, ["udp"])) {
      var address: IPv4Address = anyAddress
      for case .number(.destination, let ranges, false) in rule.conditions {
        address = IPv4Address(bits: ranges.first?.lowerBound ?? 0)
      }
      for case .number(.port, let ranges, false) in rule.conditions {
        found.formUnion(
          ranges.joined().map { SocketAddress(address, port: UInt16(clamping: $0)) })
      }
    }
    return found
  }
}
