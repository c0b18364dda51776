// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet

/// Which ports are isolated, and what that means; workers and the kernel's programs go by it.
public struct IsolationRules: Equatable, Sendable {
  /// Who is behind an isolated port.
  public struct Identity: Equatable, Sendable {
    /// Its only hardware address.
    public let mac: MACAddress
    /// Its addresses, each with its subnet.
    public let addresses: [IPv4Prefix]

    /// Pairs them.
    public init(mac: MACAddress, addresses: [IPv4Prefix]) {
      self.mac = mac
      self.addresses = addresses
    }
  }

  /// The isolated ports.
  public var ports: [PortIndex: Identity] = [:]
  /// Senders in these reach only those that share a subnet with them.
  public var subnets: [IPv4Prefix] = []
  /// Where their addresses of IPv6 may be, beside the link-local one of their MAC address.
  public var ipv6Prefixes: [IPv6Subnet] = []
  /// Nil if containers have no addresses of IPv6.
  public var prefix: ClusterPrefix?
  /// What they may send beside IPv4, ARP and IPv6; nil: everything.
  public var etherTypes: [UInt16]?
  /// The port whose frames reach all of them.
  public var gateway: PortIndex?

  /// Nothing is isolated.
  public init() {}
}

/// `IsolationRules` as a snapshot has them.
final class CompiledIsolationRules {
  private(set) var guards: [PortIsolation] = []
  private(set) var patterns: [BitPattern] = []
  private(set) var terms = IsolationParameters()

  init(_ rules: IsolationRules) {
    guard let last = rules.ports.keys.map(\.number).max() else { return }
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
        entry.station = SnapshotKey.station(identity.mac)
        entry.addresses = list(identity.addresses.map(Self.pattern))
        if let first = identity.addresses.first {
          (entry.address, entry.mask) = (first.address.bits, first.mask)
        }
      }
      guards.append(entry)
    }
  }

  /// Pages that they take at most: each holds more than 128 of either.
  var pageCount: Int { (guards.count + patterns.count) / 128 + 2 }

  private func list(_ more: [BitPattern]) -> PatternList {
    patterns += more
    return PatternList((patterns.count - more.count)..<patterns.count)
  }

  private static func pattern(_ prefix: IPv4Prefix) -> BitPattern {
    BitPattern(value: UInt64(prefix.address.bits), mask: UInt64(prefix.mask))
  }
}

extension ForwardingModel {
  /// These ports are isolated from the next commit on, and no others.
  public mutating func setIsolation(_ rules: IsolationRules) {
    pendingGuards = CompiledIsolationRules(rules)
  }

  mutating func writeGuards() {
    guard let records = pendingGuards, hasLastPages(records.pageCount) else { return }
    isChanged = true
    if writer.setGuards(records.guards, patterns: records.patterns, terms: records.terms) {
      pendingGuards = nil
    }
  }
}
