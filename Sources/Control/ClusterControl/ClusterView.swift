// SPDX-License-Identifier: Apache-2.0

package import ControlEvents
package import Forwarding
package import Inet
package import Policy
package import Reports

/// A container's interface, as hosts tell each other of it; the names of its fields are stored.
package struct ContainerRecord: Codable, Equatable {
  package let mac: MACAddress
  package let addresses: [IPv4Address]
  /// In small letters, without the domain.
  package var names: [String] = []
  /// Nil until it is known who it is.
  package var labels: [String: String]?
  /// What Kubernetes calls it, `namespace/name`.
  package var pod: String?
  /// Those of the subnets of `addresses`; nil if its host is of an earlier version.
  package var lengths: [UInt8]?
}

/// What a host says of itself; the names of its fields are stored.
package struct HostRecord: Codable, Equatable {
  /// Its own, on the overlay.
  package var addresses: [IPv4Address] = []
  package var members: [ContainerRecord] = []
  package var health: ReplicaHealth = [:]
  /// True for a node of Kubernetes; elsewhere podman, too, calls its containers pods.
  var isNode: Bool?
  /// The addresses that Kubernetes knows such a node by.
  var nodeAddresses: [IPv4Address]?
  /// Those of IPv6.
  var nodeIPv6Addresses: [IPv6Address]?
  /// The hardware address of its weft0, if it has `firewall.keep_source`.
  package var gateway: MACAddress?
}

/// All that policies and services follow from; empty while there are none.
package struct ClusterView: Equatable {
  /// A host of the mesh.
  package struct HostEntry: Equatable {
    package let hostRecord: HostRecord
    package let isLocal: Bool
    /// Whether it is in the mesh.
    let isReachable: Bool
    package var peer: PeerName = .unknown
  }

  /// A container of any host.
  package struct ContainerEntry: Equatable {
    package let member: ContainerRecord
    /// What its host says.
    package let home: HostRecord
    package let isLocal: Bool
    /// Whether its host is in the mesh.
    let isReachable: Bool
  }

  /// In the order of their names.
  package var policies: [NetworkPolicy] = []
  /// Those that refuse nothing, in the same order.
  package var reportOnlyPolicies: [NetworkPolicy] = []
  /// In the order of their names.
  package var services: [BalancedService] = []
  /// Nil outside of Kubernetes.
  package var kubernetes: KubernetesObjects?
  /// This host's containers.
  package var ports: [PortIndex: ContainerRecord] = [:]
  /// Those of them that stay closed in some directions, as their rules cannot be known.
  package var held: [PortIndex: Set<FilterDirection>] = [:]
  /// Whether the policies may admit more than those that held before; they then open none of those.
  var isOutdated: Bool = false
  /// What this host says.
  var own = HostRecord()
  /// Nil if containers have no addresses of IPv6.
  package var prefix: ClusterPrefix?
  /// What follows a short name, such as `.weave.local`.
  var suffix: String = ""
  /// Those of the last `indexContainers`.
  package private(set) var homes: [HostEntry] = []
  package private(set) var containerEntries: ShardedDictionary<IPv4Address, ContainerEntry> =
    ShardedDictionary()

  /// Has the containers of hosts be the inhabitants; an address is of the first that has it.
  ///
  /// What is as in an earlier view stays shared with it.
  mutating func indexContainers(_ homes: [HostEntry], after earlier: ClusterView = ClusterView()) {
    (self.homes, containerEntries) = (homes, earlier.containerEntries)
    guard homes != earlier.homes else { return }
    // Those before and behind the hosts that differ have kept their order.
    let start: Int = zip(homes, earlier.homes).prefix { $0 == $1 }.count
    let (new, old) = (homes[start...], earlier.homes[start...])
    let end: Int = zip(new.reversed(), old.reversed()).prefix { $0 == $1 }.count
    let differing: [HostEntry] = Array(new.dropLast(end)) + old.dropLast(end)
    var open: Set<IPv4Address> = Set(
      differing.flatMap { $0.hostRecord.members.flatMap(\.addresses) })
    for home in homes {
      for member in home.hostRecord.members {
        for address in member.addresses where open.remove(address) != nil {
          containerEntries[address] = ContainerEntry(
            member: member, home: home.hostRecord, isLocal: home.isLocal,
            isReachable: home.isReachable)
        }
      }
    }
    for address in open { containerEntries[address] = nil }
  }

  /// Whether this host has an address in the subnet of a service.
  func isExposed(to service: BalancedService) -> Bool {
    own.addresses.contains { service.prefix?.contains($0) == true }
  }
}

// MARK: - Replicas

extension BalancedService {
  /// By what the health of a replica is kept.
  func key(of replica: IPv4Address) -> String { "\(name) \(replica)" }
}

extension ClusterView {
  /// The replicas of each service, in the order of their addresses.
  func replicas() -> [BalancedServiceReport] {
    guard !services.isEmpty else { return [] }
    // By name and by `key=value`, so that no service goes through all containers.
    var index: [String: Set<IPv4Address>] = [:]
    for address in containerEntries.keys {
      guard let member = containerEntries[address]?.member, let labels = member.labels else {
        continue
      }
      for word in member.names + labels.map({ "\($0)=\($1)" }) {
        index[word, default: []].insert(address)
      }
    }
    return services.map { service in
      var weights: [IPv4Address: UInt16] = [:]
      let choices = service.replicas.map { ($0.mark, $0.weight) }
      for (mark, weight) in choices.isEmpty ? [(.name(service.name), 1)] : choices {
        for address in find(mark, in: service.prefix, index) { weights[address] = weight }
      }
      return BalancedServiceReport(
        service,
        replicas: weights.sorted { $0.key < $1.key }.map {
          .init($0.key, weight: $0.value, state: state(of: $0.key, in: service))
        })
    }
  }

  /// A name in small letters, without the domain.
  package func short(_ name: String) -> String {
    let text = name.lowercased().dropLast(name.hasSuffix(".") ? 1 : 0)
    return String(text.dropLast(text.hasSuffix(suffix) ? suffix.count : 0))
  }

  private func find(
    _ mark: ReplicaSelector.Criterion, in subnet: IPv4Prefix?, _ index: [String: Set<IPv4Address>]
  ) -> [IPv4Address] {
    let words: [String]
    switch mark {
    case .address(let address):
      return containerEntries[address] != nil || subnet?.contains(address) == false ? [address] : []
    case .name(let name): words = [short(name)]
    case .labels(let labels): words = labels.map { "\($0)=\($1)" }
    }
    let sets = words.map { index[$0] ?? [] }
    return (sets.min { $0.count < $1.count } ?? []).filter { address in
      subnet?.contains(address) == true && sets.allSatisfy { $0.contains(address) }
    }
  }

  private func state(
    of replica: IPv4Address, in service: BalancedService
  ) -> BalancedServiceReport.State {
    let one = containerEntries[replica]
    let health = (one?.home ?? own).health
    let hasPassed = service.check == nil ? true : health[service.key(of: replica)]
    if hasPassed == false { return .failing }
    if one?.isReachable == false { return .unreachable }
    return hasPassed == nil ? .unchecked : .up
  }
}
