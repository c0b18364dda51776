// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import IPAMComponents
internal import Inet
internal import KubernetesAPI
internal import Mesh
internal import MeshAPI
internal import MeshComponents
internal import Policy
internal import Presence
internal import Replication

// What only the running cluster can tell about sections and policies without effect.
extension ControlPlane {
  /// Whether the host's certificate fixes the name that `hosts` matches, as on a limited host.
  package var hasCertifiedNickname: Bool { dispatcher.options.isLimited }

  /// The nicknames of all hosts, also of those that are away. Nil if this host cannot know them:
  /// it is limited, or has yet to meet its peers.
  package var clusterNicknames: [String]? {
    guard !dispatcher.options.isLimited, let mesh: MeshReport = dispatcher.meshReport(),
      !dispatcher.options.expectsPeers || !dispatcher.presence.connected.isEmpty
    else { return nil }
    let owners: Set<PeerName> = dispatcher.presence.rangeOwners ?? []
    var names: [String] = dispatcher.knownHosts(in: mesh)?.map(\.nickname) ?? []
    names += dispatcher.presence.present.map { dispatcher.reference(to: $0).nickname }
    names += owners.compactMap { dispatcher.addresses?.nickname(of: $0) }
    return names.filter { !$0.isEmpty }
  }

  /// A sentence for each policy on this host whose namespace nothing has.
  package var policiesWithoutNamespace: [String] {
    let view: ClusterView = dispatcher.cluster.replicator.currentView
    // An applied policy may be meant for the pods of other hosts.
    let hasUnknownPods: Bool =
      view.kubernetes == nil && view.hostEntries.contains { $0.hostRecord.isNode == true }
    let policies: [NetworkPolicy] = hasUnknownPods ? view.files.own.policies : view.localPolicies
    return policies.filter {
      $0.namespace != NetworkPolicy.defaultNamespace
        && view.kubernetes?.namespaces[$0.namespace] == nil
    }.map {
      "the policy \($0.fullName) governs nothing, because no pod is in its namespace, and "
        + "containers are in \(NetworkPolicy.defaultNamespace); remove its metadata.namespace"
    }
  }
}
