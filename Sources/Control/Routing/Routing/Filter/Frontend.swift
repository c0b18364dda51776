// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A service address and port, load-balanced across replicas for all local clients. Translation
/// happens at the client's port, so replicas see the client's address.
public struct Frontend: Hashable, Sendable {
  /// The load-balancing algorithm. All of them honour weights.
  public enum Algorithm: Hashable, Sendable {
    /// Round robin, independently on each host.
    case roundRobin
    case random
    /// A consistent hash of the client's address and port (Maglev, NSDI 2016).
    case connectionHash
    /// A consistent hash of the client's address.
    case clientHash
  }

  /// A service backend.
  public struct Replica: Hashable, Sendable {
    public let address: SocketAddress
    /// The MAC address of the replica or of its next-hop router.
    public let mac: MACAddress
    /// The relative share of new connections; 0 drains the replica.
    public let weight: UInt16

    public init(_ address: SocketAddress, mac: MACAddress, weight: UInt16 = 1) {
      self.address = address
      self.mac = mac
      self.weight = weight
    }
  }

  /// The maximum number of replicas per frontend; the rest get no connections.
  public static let replicaCountMax: Int = 1024

  /// The virtual address and port, or port 0 for `portRanges`.
  public let address: SocketAddress
  public let isUDP: Bool
  public let choice: Algorithm
  /// The backends. If empty, clients get ICMP port unreachable. TCP connections stay with a removed
  /// replica; UDP flows move to another.
  public let replicas: [Replica]
  /// Whether workers answer ARP for the address; false if an interface also owns it.
  public let answersARP: Bool
  /// The session affinity timeout, counted from a client's last new connection; 0 disables it.
  public let affinitySeconds: Int
  /// The client subnets served; empty means all. Other clients' frames pass untranslated.
  public let clients: [IPv4Prefix]
  /// The IPv6 addresses that the IPv4 fields stand for; unlisted ones are embedded in the cluster
  /// prefix. Nil for an IPv4 frontend.
  public var ipv6: [IPv4Address: IPv6Address]?
  /// The ports served if `address` has port 0. A frontend for a single port goes first. Replicas
  /// have port 0 too, and are reached at the port that the client asks for. A TCP range that begins
  /// with 0 includes echo requests.
  public var portRanges: [ClosedRange<UInt16>] = []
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

extension [Frontend] {
  /// Returns where the clients' new connections may go; nil if no frontend has the port.
  public func replicas(
    behind target: SocketAddress, transport: UInt8, clients: [IPv4Address]
  ) -> [SocketAddress]? {
    let own: Self = filter {
      $0.address.address == target.address && transport == ($0.isUDP ? 17 : 6)
    }
    let found: Frontend? =
      own.first { $0.address == target }
      ?? own.first { $0.portRanges.contains { $0 ~= target.port } }
    guard let found else { return nil }
    guard
      found.clients.isEmpty
        || found.clients.contains(where: { clients.contains(where: $0.contains) })
    else { return [] }
    return found.replicas.filter { $0.weight > 0 }.map(\.address).map {
      $0.port == 0 ? SocketAddress($0.address, port: target.port) : $0
    }
  }
}
