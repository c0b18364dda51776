// SPDX-License-Identifier: Apache-2.0

public import Inet

/// An address and port that stands for replicas, for all stations of this host.
///
/// A connection is translated at its client's port, so the replica sees the client's address.
public struct Frontend: Hashable, Sendable {
  /// How a new connection finds its replica; all go by weights.
  public enum Algorithm: Hashable, Sendable {
    /// In turn, on each host.
    case roundRobin
    /// By chance.
    case random
    /// By the client's address and port, the same on each host (Maglev, NSDI 2016).
    case connectionHash
    /// The same by the client's address alone.
    case clientHash
  }

  /// One who answers.
  public struct Replica: Hashable, Sendable {
    /// Where it listens.
    public let address: SocketAddress
    /// Its own hardware address, or that of the router before it.
    public let mac: MACAddress
    /// Its share of new connections; with 0 it only keeps those that it has.
    public let weight: UInt16

    /// Describes a replica.
    public init(_ address: SocketAddress, mac: MACAddress, weight: UInt16 = 1) {
      self.address = address
      self.mac = mac
      self.weight = weight
    }
  }

  /// Replicas of one frontend at most; further ones get no connections.
  public static let replicaCountMax: Int = 1024

  /// What clients connect to.
  public let address: SocketAddress
  /// Whether it is one of UDP, and not of TCP.
  public let isUDP: Bool
  /// How a replica is found.
  public let choice: Algorithm
  /// Without one, clients are told that the port is unreachable.
  ///
  /// Connections of TCP stay with a replica that leaves; those of UDP go to another one.
  public let replicas: [Replica]
  /// Whether workers answer ARP for the address; false if it is a station's own, too.
  public let answersARP: Bool
  /// For how many seconds after its last new connection a client keeps its replica; 0: not at all.
  public let affinitySeconds: Int
  /// Who it is there for, everybody if empty; the frames of others pass as they are.
  public let clients: [IPv4Prefix]
  /// Nil for one of IPv4; else its addresses stand for those in the cluster's prefix, or for these.
  public var ipv6: [IPv4Address: IPv6Address]?

  /// Describes a frontend.
  public init(
    _ address: SocketAddress, isUDP: Bool, choice: Algorithm, replicas: [Replica],
    answersARP: Bool = true, affinitySeconds: Int = 0, clients: [IPv4Prefix] = []
  ) {
    self.address = address
    self.isUDP = isUDP
    self.choice = choice
    self.replicas = replicas
    self.answersARP = answersARP
    self.affinitySeconds = min(max(affinitySeconds, 0), 1 << 20)
    self.clients = clients
  }
}
