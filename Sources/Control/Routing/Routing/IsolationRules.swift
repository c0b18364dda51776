// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet

/// The anti-spoofing and subnet isolation rules enforced by workers and the BPF fast path.
public struct IsolationRules: Equatable, Sendable {
  /// The source addresses permitted on an isolated port.
  public struct PermittedSourceAddresses: Equatable, Sendable {
    public let mac: MACAddress
    public let addresses: [IPv4Prefix]

    public init(mac: MACAddress, addresses: [IPv4Prefix]) {
      self.mac = mac
      self.addresses = addresses
    }
  }

  /// The isolated ports.
  public var ports: [PortIndex: PermittedSourceAddresses] = [:]
  /// Senders in these subnets can reach only containers that share a subnet with them.
  public var subnets: [IPv4Prefix] = []
  /// The IPv6 source prefixes permitted in addition to the MAC-derived link-local address.
  public var ipv6Prefixes: [IPv6Subnet] = []
  /// The IPv6 prefix of containers; nil without IPv6.
  public var prefix: ContainerIPv6Prefix?
  /// The EtherTypes permitted in addition to IPv4, ARP and IPv6; nil permits all.
  public var etherTypes: [UInt16]?
  /// The port whose frames may reach all isolated ports.
  public var gateway: PortIndex?
  /// The gateway's addresses if its subnets are nested, for selecting the sender of ARP requests.
  public var gatewayAddresses: [IPv4Prefix] = []

  public init() {}
}

/// `IsolationRules` in snapshot form.
final class CompiledIsolationRules {
  private(set) var guards: [PortIsolation] = []
  /// The subnets, prefixes and EtherTypes that `guards` and `terms` refer to by index range.
  private(set) var patterns: [BitPattern] = []
  private(set) var terms = IsolationParameters()

  init(_ rules: IsolationRules, grants: [GrantRules] = []) {
    if !grants.isEmpty {
      terms.grants = list(grants.flatMap { record(of: $0, isolatedSubnets: rules.subnets) })
      terms.prefix = rules.prefix
      if let gateway = rules.gateway { terms.gateway = Location(gateway) }
    }
    guard !rules.ports.isEmpty || !rules.gatewayAddresses.isEmpty else { return }
    let last: UInt16 = rules.ports.keys.map(\.number).max() ?? 0
    terms.gatewayAddresses = list(rules.gatewayAddresses.map(Self.pattern))
    terms.subnets = list(rules.subnets.map(Self.pattern))
    terms.ipv6Prefixes = list(rules.ipv6Prefixes.map { BitPattern(value: $0.bits, mask: $0.mask) })
    terms.prefix = rules.prefix
    terms.etherTypes = list(
      rules.etherTypes?.map { BitPattern(value: UInt64($0), mask: .max) }
        ?? [BitPattern(value: 0, mask: 0)])
    if let gateway = rules.gateway { terms.gateway = Location(gateway) }
    for number in 0...last {
      var entry = PortIsolation()
      if let identity = rules.ports[PortIndex(number)] {
        entry.station = SnapshotTableKey.station(identity.mac)
        entry.addresses = list(identity.addresses.map(Self.pattern))
        if let first = identity.addresses.first {
          (entry.address, entry.mask) = (first.address.bits, first.mask)
        }
      }
      guards.append(entry)
    }
  }

  /// An upper bound on the snapshot pages needed; a page holds over 128 records of either kind.
  var pageCount: Int { (guards.count + patterns.count) / 128 + 2 }

  func list(_ more: [BitPattern]) -> BitPatternRange {
    patterns += more
    return BitPatternRange((patterns.count - more.count)..<patterns.count)
  }

  static func pattern(_ prefix: IPv4Prefix) -> BitPattern {
    BitPattern(value: UInt64(prefix.address.bits), mask: UInt64(prefix.mask))
  }
}

extension ForwardingModel {
  /// Replaces the isolation rules and the grants of limited hosts at the next commit.
  public mutating func setIsolation(_ rules: IsolationRules, grants: [GrantRules] = []) {
    pendingGuards = CompiledIsolationRules(rules, grants: grants)
  }

  mutating func writeGuards() {
    guard let records = pendingGuards, hasReservedPages(records.pageCount) else { return }
    isChanged = true
    if writer.setGuards(records.guards, patterns: records.patterns, terms: records.terms) {
      pendingGuards = nil
    }
  }
}
