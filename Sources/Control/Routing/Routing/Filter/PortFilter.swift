// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The stateful ingress and egress rules of a port.
///
/// The first matching rule decides, and the default is to allow. Replies on allowed connections
/// always pass.
public struct PortFilter: Hashable, Sendable {
  /// The names outside the cluster's zone that a container may resolve.
  public enum ExternalNames: Sendable {
    case all
    /// Only the `domainNames` of the egress rules.
    case listed
    /// Queries wait until the container is identified.
    case pending
  }

  public var ingress: RuleList
  /// Rules for outgoing connections. Service traffic is matched against the chosen replica.
  public var egress: RuleList
  public var externalNames: ExternalNames = .all

  public init(ingress: [FilterRule] = [], egress: [FilterRule] = []) {
    self.init(sharing: RuleList(ingress), RuleList(egress))
  }

  /// Creates a filter from lists whose rule groups may be shared with other ports.
  public init(sharing ingress: RuleList, _ egress: RuleList) {
    self.ingress = ingress
    self.egress = egress
  }
}

/// A rule that allows or denies connections by remote address and destination port.
public struct FilterRule: Hashable, Sendable {
  /// A protocol and a destination port range.
  public struct Ports: Hashable, Sendable {
    /// The IP protocol number. Protocols other than TCP, UDP and SCTP use port 0.
    public let transport: UInt8
    public let range: ClosedRange<UInt16>

    public init(transport: UInt8, range: ClosedRange<UInt16>) {
      self.transport = transport
      self.range = range
    }
  }

  /// The name of the built-in rule that allows DNS queries to a container's own host.
  public static let resolverRule: String = "names at own host"

  /// The name shown in counters, traces and logs; not necessarily unique.
  public let name: String
  /// True to allow, false to deny.
  public let admits: Bool
  /// The remote IPv4 addresses; nil matches all.
  public let peers: [ClosedRange<IPv4Address>]?
  /// The remote IPv6 addresses; nil derives them from `peers` through the cluster prefix.
  public let ipv6Peers: [ClosedRange<IPv6Address>]?
  /// The protocols and ports to match; nil matches all.
  public let ports: [Ports]?
  /// Name patterns whose addresses are allowed once the container has resolved them, whatever the
  /// other rules say. A rule with names has empty `peers` and `ipv6Peers`.
  public let domainNames: [String]
  /// The IPv4 addresses that `domainNames` can allow; nil for all.
  public let domainScope: [ClosedRange<IPv4Address>]?
  public let ipv6DomainScope: [ClosedRange<IPv6Address>]?

  /// Only a rule without `peers` and `ports` matches frames that have no connection key.
  public init(
    _ name: String, admits: Bool, peers: [ClosedRange<IPv4Address>]? = nil,
    ipv6Peers: [ClosedRange<IPv6Address>]? = nil, ports: [Ports]? = nil, domainNames: [String] = [],
    domainScope: [ClosedRange<IPv4Address>]? = nil,
    ipv6DomainScope: [ClosedRange<IPv6Address>]? = nil
  ) {
    self.name = name
    self.admits = admits
    self.peers = peers
    self.ipv6Peers = ipv6Peers
    self.ports = ports
    self.domainNames = domainNames
    self.domainScope = domainScope
    self.ipv6DomainScope = ipv6DomainScope
  }
}
