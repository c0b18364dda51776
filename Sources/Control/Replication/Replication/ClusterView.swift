// SPDX-License-Identifier: Apache-2.0

package import Components
import Claims
package import Forwarding
package import Inet
package import Policy
import Routing
package import ServiceAPI

/// The state that a host announces about itself. The field names are persisted.
package struct HostRecord: Codable, Equatable {
  /// The host's own overlay addresses.
  package var addresses: [IPv4Address] = []
  /// The host's containers whose labels or declaration are known.
  package var members: [ContainerRecord] = []
  package var health: ReplicaHealth = [:]
  /// True on a Kubernetes node. Distinguishes Kubernetes pods from podman pods.
  package var isNode: Bool?
  /// The addresses of the Kubernetes Node object.
  package var nodeAddresses: [IPv4Address]?
  package var nodeIPv6Addresses: [IPv6Address]?
  /// The MAC address of the host's weft0, if `firewall.keep_source` is set.
  package var gateway: MACAddress?
  /// Where the host's exports and gateway addresses lead clients. Nil without `gateway`, and before
  /// Weft 0.6.0.
  package var forwardsTo: [IPv4Prefix]?
  /// The host's label-declared services; nil unless some container has service or policy labels.
  var labels: HostLabelRecord?
  /// Whether the host is the active one, for each `ImportedName.id` that it is able to serve. Nil
  /// unless the host knows of an import.
  var imports: [String: Bool]?
  /// The mesh UID of the host's daemon, if that daemon reads a `HostRecordDifference`. After a
  /// downgrade, the stored value no longer matches the daemon's UID.
  var differenceReader: UInt64?
  /// 1 in Weft 0.6.0, and 2 since 0.7.0, which skips unknown fields; see `PeerRevisions`.
  var revision: Int?
  /// Nil unless the host's files declare a policy, a service, an import or a name.
  var files: FilesAnnouncement?
  /// The topics, sorted, on which those files give way to other hosts'. Nil if there are none.
  var yielding: [String]?
  /// What still counts of a host that has long been absent: its services keep their addresses.
  var withOnlyServices: HostRecord {
    var rest = HostRecord()
    rest.labels = labels
    rest.labels?.services = labels?.services.map(\.unpublished) ?? []
    return rest
  }
}

/// The cluster state from which policy filters and service frontends are computed. Empty while
/// there are no policies or services.
package struct ClusterView: Equatable {
  package struct HostEntry: Equatable {
    package var hostRecord: HostRecord
    package let isLocal: Bool
    /// Whether the host is reachable through the mesh.
    package let isReachable: Bool
    package var peer: PeerName = .unknown
    var availability: HostAvailability = .serving
    /// Nil for this host.
    var distance: PeerDistance?

    /// The entry without the parts that change with individual containers.
    fileprivate var summary: HostEntry {
      var summary: HostEntry = self
      (summary.hostRecord.members, summary.hostRecord.health) = ([], [:])
      summary.distance = nil
      return summary
    }
  }

  /// A local or remote container, with the record of its host.
  package struct ContainerEntry: Equatable {
    package let member: ContainerRecord
    /// The host's record without containers and health, so that a change to those leaves it equal.
    package let hostRecord: HostRecord
    package let isLocal: Bool
    package let peer: PeerName
    package let availability: HostAvailability
  }

  /// This host's overlay addresses.
  package var hostPrefixes: [IPv4Prefix] = []
  /// The enforced policies from `weft policy apply`, sorted by name.
  package var policies: [NetworkPolicy] = []
  /// Policies that report violations without denying traffic, sorted by name.
  package var reportOnlyPolicies: [NetworkPolicy] = []
  package var services = ShardedDictionary<String, BalancedService>()
  /// The definitions of the `services` that labels declare, with the same keys.
  package var labelServices: [String: LabelService] = [:]
  /// The created services whose ports stay closed here, because of `firewall.publish_for_peers`.
  package var declinedServices: Set<String> = []
  package var imports = ClusterImports()
  package var files = ClusterFiles()
  /// The limited hosts, without their suspended networks. Their containers are in no host record.
  package var limitedHosts: [LimitedHost] = []
  /// The addresses of each limited host's weft0, by its MAC address.
  package var limitedGateways: [MACAddress: [IPv4Address]] = [:]
  /// Nil outside of Kubernetes.
  package var kubernetes: KubernetesObjectCache?
  /// This host's containers.
  package var ports: [PortIndex: ContainerRecord] = [:]
  /// Local ports that fail closed in the given directions because their rules are unknown.
  package var held: [PortIndex: Set<FilterDirection>] = [:]
  /// Whether the policies may be stale and too permissive. If so, they unblock no port in `held`.
  package var isOutdated: Bool = false
  /// The hosts that have stopped answering but are still in the mesh.
  package var silentPeers: Set<PeerName> = []
  /// The record that this host announces.
  package var own = HostRecord()
  /// The IPv6 prefix of container addresses, or nil without IPv6.
  package var prefix: ContainerIPv6Prefix?
  /// The DNS domain suffix, such as `.weave.local`.
  package var suffix: String = ""
  /// `ipam.range`; nil without IPAM.
  package var allocationRange: IPv4Prefix?
  /// All known hosts, as last passed to `indexContainers`.
  package private(set) var hostEntries: [HostEntry] = []
  package private(set) var containerEntries: ShardedDictionary<IPv4Address, ContainerEntry> =
    ShardedDictionary()

  package init() {}

  /// Indexes the hosts' containers by address. On a conflict the first host wins, but a guest
  /// that has a port on several hosts, as for a live migration, counts where it runs.
  ///
  /// Unchanged entries share storage with `earlier`.
  mutating func indexContainers(
    _ hostEntries: [HostEntry], after earlier: ClusterView = ClusterView()
  ) {
    (self.hostEntries, containerEntries) = (hostEntries, earlier.containerEntries)
    let (old, new) = hostEntries.changedSlices(since: earlier.hostEntries)
    var changed: [ArraySlice<ContainerRecord>] = []
    if old.map(\.summary) == new.map(\.summary) {
      for (old, new) in zip(old, new) {
        let (removed, added) = new.hostRecord.members.changedSlices(since: old.hostRecord.members)
        changed += [removed, added]
      }
    } else {
      changed = (old + new).map { $0.hostRecord.members[...] }
    }
    var open: Set<IPv4Address> = Set(changed.joined().flatMap(\.addresses))
    var idle: [IPv4Address: MACAddress] = [:]
    for hostEntry in hostEntries where !open.isEmpty || !idle.isEmpty {
      for member in hostEntry.hostRecord.members {
        for address in member.addresses
        where open.remove(address) != nil || member.outage == nil && idle[address] == member.mac {
          idle[address] = member.outage == nil ? nil : member.mac
          containerEntries[address] = ContainerEntry(
            member: member, hostRecord: hostEntry.summary.hostRecord, isLocal: hostEntry.isLocal,
            peer: hostEntry.peer,
            availability: hostEntry.availability)
        }
      }
    }
    for address in open { containerEntries[address] = nil }
  }

  package var distances: [PeerName: PeerDistance] {
    hostEntries.reduce(into: [:]) { $0[$1.peer] = $1.distance }
  }

  /// The policies that govern this host's containers, besides those of Kubernetes and of labels.
  package var localPolicies: [NetworkPolicy] { policies + files.own.policies }

  var prefersNearbyReplicas: Bool { services.contains(where: \.prefersNearby) }

  /// Whether this host has an address in the subnet of a service.
  package func isExposed(to service: BalancedService) -> Bool {
    service.prefix.map(hostPrefixes.reaches) == true
  }

  /// Lowercases a DNS name and strips the domain.
  package func short(_ name: String) -> String { Self.short(name, suffix: suffix) }

  static func short(_ name: String, suffix: String) -> String {
    let text = name.lowercased().dropLast(name.hasSuffix(".") ? 1 : 0)
    return String(text.dropLast(text.hasSuffix(suffix) ? suffix.count : 0))
  }

  /// Whether the views differ only in what no container's filter depends on, such as services.
  package func hasSameFilters(as other: ClusterView) -> Bool {
    guard (kubernetes == nil) == (other.kubernetes == nil) else { return false }
    var (this, other): (ClusterView, ClusterView) = (self, other)
    other.kubernetes = kubernetes.flatMap { other.kubernetes?.withServices(of: $0) }
    other.files.recordedServices = files.recordedServices
    (other.services, other.own.health) = (services, own.health)
    (this.hostEntries, other.hostEntries) = (
      hostEntries.map(\.summary), other.hostEntries.map(\.summary)
    )
    return this == other
  }
}
