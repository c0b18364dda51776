// SPDX-License-Identifier: Apache-2.0

package import DNS
package import Forwarding
package import Inet
package import KubernetesAPI
package import Policy

package indirect enum ReplicatorRequest {
  /// Local DNS records were added or removed.
  case named([GossipedDNSRecord])
  /// The results of all health checks that this host runs.
  case health(ReplicaHealth)
  /// Replaces what the runtime knows of the container at these ports.
  case declared([PortIndex], ContainerDeclaration?)
  /// The virtual IP allocated to the service with this ID after `Message.addressWanted`.
  case serviceAllocated(String, Result<IPv4Prefix, ControlPlaneError>)
  /// New bodies for this host's `ImportRecord`s, by record name.
  case importsChanged([String: String])
  /// Replaces `HostLabelRecord.exposedSubnets`.
  case exposedOnDemand([IPv4Prefix])
  /// Replaces `HostRecord.forwardsTo`.
  case forwardsTo([IPv4Prefix])
  /// Replaces `HostRecord.imports`.
  case importStates([String: Bool])
  /// The full state from the Kubernetes API server.
  case kubernetes(KubernetesState)
  /// An incremental Kubernetes update and its encoded size in bytes.
  case kubernetesChanged(KubernetesDelta, length: Int)
  /// Replaces the ports and directions that fail closed because their rules are unknown.
  case held([PortIndex: Set<FilterDirection>])
  /// The stored policies are older than those enforced when weftd stopped.
  case policiesOutdated
  /// Replaces the peers that frames can be sent to.
  case peerPaths([PeerName: PeerPath])
  /// How far away the peers are, for services that prefer nearby replicas.
  case peerDistances([PeerName: PeerDistance])
  /// Replaces the UIDs of all daemons in the mesh topology, including this host's.
  case peerUIDs([PeerName: UInt64])
  /// Makes hosts announce their containers even without a policy or service.
  case membersWanted
  /// Sent each second while a feature is in use that peers may lack.
  case revisionsWanted
  /// Rebuilds the cluster view once for all changes queued so far.
  case viewDue
}

/// Whether each replica is healthy, keyed by `BalancedService.key(of:)`.
package typealias ReplicaHealth = [String: Bool]
