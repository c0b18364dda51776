// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The stateful ingress and egress rules of a port.
///
/// The first matching rule decides, and the default is to allow. Replies on allowed connections
/// always pass.
public struct PortFilter: Hashable, Sendable {
  public var ingress: RuleList
  /// Rules for outgoing connections. Service traffic is matched against the chosen replica.
  public var egress: RuleList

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

  /// The name shown in counters, traces and logs; not necessarily unique.
  public let name: String
  /// True to allow, false to deny.
  public let admits: Bool
  /// The remote IPv4 addresses; nil matches all.
  public let peers: [ClosedRange<IPv4Address>]?
  /// The remote IPv6 addresses; nil derives them from `peers` through the cluster prefix.
  public let ipv6Peers: [ClosedRange<IPv6Address>]?
  /// Nil matches every protocol and port.
  public let ports: [Ports]?

  /// Only a rule without `peers` and `ports` matches frames that have no connection key.
  public init(
    _ name: String, admits: Bool, peers: [ClosedRange<IPv4Address>]? = nil,
    ipv6Peers: [ClosedRange<IPv6Address>]? = nil, ports: [Ports]? = nil
  ) {
    self.name = name
    self.admits = admits
    self.peers = peers
    self.ipv6Peers = ipv6Peers
    self.ports = ports
  }
}
