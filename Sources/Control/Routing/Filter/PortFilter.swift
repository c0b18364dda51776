// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Which connections a port may open and accept.
///
/// The first rule of a list that matches decides. What none matches passes, so a list that is to
/// refuse the rest ends with a rule that says so. Answers of an admitted connection always pass.
public struct PortFilter: Hashable, Sendable {
  /// For connections that others open.
  public var ingress: RuleList
  /// For those that the port's station opens; one to a service counts as one to its replica.
  public var egress: RuleList

  /// Pairs the lists.
  public init(ingress: [FilterRule] = [], egress: [FilterRule] = []) {
    self.init(sharing: RuleList(ingress), RuleList(egress))
  }

  /// Pairs lists whose groups other ports may have, too.
  public init(sharing ingress: RuleList, _ egress: RuleList) {
    self.ingress = ingress
    self.egress = egress
  }
}

/// Some connections, and whether they are admitted.
public struct FilterRule: Hashable, Sendable {
  /// Ports that a connection is opened to.
  public struct Ports: Hashable, Sendable {
    /// The protocol's number in IPv4; all but TCP, UDP and SCTP have only port 0.
    public let transport: UInt8
    /// The first and the last.
    public let range: ClosedRange<UInt16>

    /// Pairs them.
    public init(transport: UInt8, range: ClosedRange<UInt16>) {
      self.transport = transport
      self.range = range
    }
  }

  /// What counters, traces and the log call it; several may have one name.
  public let name: String
  /// False: it refuses.
  public let admits: Bool
  /// Addresses at the other end; nil: anybody.
  public let peers: [ClosedRange<IPv4Address>]?
  /// Those of IPv6; nil: the ones that stand for `peers` in the cluster's prefix, or anybody.
  public let ipv6Peers: [ClosedRange<IPv6Address>]?
  /// Nil: every protocol and port.
  public let ports: [Ports]?

  /// Describes a rule; only one with neither `peers` nor `ports` matches what has no ends.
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
