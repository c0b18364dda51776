// SPDX-License-Identifier: Apache-2.0

package import ControlEvents
package import Forwarding
package import Inet
package import Policy
package import Reports

/// A container interface as replicated between hosts. The field names are persisted.
package struct ContainerRecord: Codable, Equatable {
  package let mac: MACAddress
  package let addresses: [IPv4Address]
  /// DNS names, lowercased and without the domain.
  package var names: [String] = []
  /// Nil until the container's identity is known.
  package var labels: [String: String]?
  /// The Kubernetes pod, as `namespace/name`.
  package var pod: String?
  /// The prefix lengths of `addresses`. Nil if the host runs an older version.
  package var lengths: [UInt8]?
}

/// The state that a host announces about itself. The field names are persisted.
package struct HostRecord: Codable, Equatable {
  /// The host's own overlay addresses.
  package var addresses: [IPv4Address] = []
  package var members: [ContainerRecord] = []
  package var health: ReplicaHealth = [:]
  /// True on a Kubernetes node. Distinguishes Kubernetes pods from podman pods.
  var isNode: Bool?
  /// The addresses of the Kubernetes Node object.
  var nodeAddresses: [IPv4Address]?
  var nodeIPv6Addresses: [IPv6Address]?
  /// The MAC address of the host's weft0, if `firewall.keep_source` is set.
  package var gateway: MACAddress?
}

/// The cluster state from which policy filters and service frontends are computed. Empty while
/// there are no policies or services.
package struct ClusterView: Equatable {
  package struct HostEntry: Equatable {
    package let hostRecord: HostRecord
    package let isLocal: Bool
    /// Whether the host is reachable through the mesh.
    let isReachable: Bool
    package var peer: PeerName = .unknown
  }

  /// A local or remote container, with the record of its host.
  package struct ContainerEntry: Equatable {
    package let member: ContainerRecord
    package let home: HostRecord
    package let isLocal: Bool
    /// Whether the container's host is reachable through the mesh.
    let isReachable: Bool
  }

  /// Sorted by name.
  package var policies: [NetworkPolicy] = []
  /// Policies that report violations without denying traffic, sorted by name.
  package var reportOnlyPolicies: [NetworkPolicy] = []
  /// Sorted by name.
  package var services: [BalancedService] = []
  /// Nil outside of Kubernetes.
  package var kubernetes: KubernetesObjects?
  /// This host's containers.
  package var ports: [PortIndex: ContainerRecord] = [:]
  /// Local ports that fail closed in the given directions because their rules are unknown.
  package var held: [PortIndex: Set<FilterDirection>] = [:]
  /// Whether the policies may be stale and too permissive. If so, they unblock no port in `held`.
  var isOutdated: Bool = false
  var own = HostRecord()
  /// The IPv6 prefix of container addresses, or nil without IPv6.
  package var prefix: ClusterPrefix?
  /// The DNS domain suffix, such as `.weave.local`.
  var suffix: String = ""
  /// The hosts last passed to `indexContainers`.
  package private(set) var homes: [HostEntry] = []
  package private(set) var containerEntries: ShardedDictionary<IPv4Address, ContainerEntry> =
    ShardedDictionary()

  /// Indexes the hosts' containers by address. On a conflict the first host wins.
  ///
  /// Unchanged entries share storage with `earlier`.
  mutating func indexContainers(_ homes: [HostEntry], after earlier: ClusterView = ClusterView()) {
    (self.homes, containerEntries) = (homes, earlier.containerEntries)
    guard homes != earlier.homes else { return }
    // Skip the common prefix and suffix of the two host lists.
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
  /// Returns a replica's key in `ReplicaHealth`.
  func key(of replica: IPv4Address) -> String { "\(name) \(replica)" }
}

extension ClusterView {
  /// Returns the replicas of each service, sorted by address.
  func replicas() -> [BalancedServiceReport] {
    guard !services.isEmpty else { return [] }
    // Index by name and `key=value` to avoid scanning all containers per service.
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

  /// Lowercases a DNS name and strips the domain.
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
