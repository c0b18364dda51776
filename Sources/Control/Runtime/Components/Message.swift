// SPDX-License-Identifier: Apache-2.0

package import DNS
package import Forwarding
package import HealthChecks
package import HostNetwork
package import Inet
package import KubernetesAPI
package import Mesh
package import Policy
package import Routing
package import Store

/// An entry in the dispatcher's queue. Events, requests and effects share one queue, so they are
/// processed in the order in which they were sent.
package indirect enum Message {
  /// Delivered to all components.
  case event(Event)
  case effect(Effect)

  // Each of the following is delivered to one component.
  case underlay(UnderlayRequest)
  case hostPort(HostPortRequest)
  case containers(AttachmentsRequest)
  case peers(MeshRequest)
  case names(DNSControlRequest)
  case restrictions(FailClosedRequest)
  case directory(ReplicatorRequest)
  case firewall(FirewallRequest)
  case tables(ForwardingRequest)
  /// For `VLANController`. Such a container is never reported as `Event.attached` or as an
  /// occupant.
  case onVLAN(PortIndex, VLANMember)
  /// From `IsolationController` to itself, to compute the rules once for all changes in the queue.
  case isolationDue
  /// For `IsolationController`: local named networks that overlap an older network.
  case blockedSubnets(Set<IPv4Prefix>)
  /// For `IPAMController`: the subnets of all named networks.
  case reservedSubnets(Set<IPv4Prefix>)
  /// For `NetworkController`: the hosts that own a part of the allocation range.
  case rangeOwners(Set<PeerName>)
  /// For `ClusterComponents`: the replicator has built a new view.
  case clusterViewChanged
  /// For `SourceIPPreserver`: whether a container routes all traffic through the port. Initially
  /// false.
  case onlyWayOut(PortIndex, Bool)
  /// For `LoadBalancerController`: the addresses of this Kubernetes node's interfaces.
  case localAddresses(Set<UnderlayAddress>)
}

package indirect enum UnderlayRequest {
  /// The host's IPsec policies may have changed.
  case ipsecChanged
  /// Replaces the set of hosts for which a client needs next hops.
  case reach(Set<UnderlayAddress>, for: NextHopClient)
  /// Additional UDP ports on which peers' frames arrive.
  case meshPorts([UInt16])
  /// The inbound security associations whose ESP packets belong to Weft.
  case encryptedPackets(Set<InboundSAIdentifier>)
}

package indirect enum HostPortRequest {
  /// Restores the host's overlay addresses from the previous run.
  case exposed([IPv4Prefix])
  /// Sends ARP probes for these addresses.
  case askFor([IPv4Address])
}

package indirect enum AttachmentsRequest {
  /// Rechecks the interfaces of these containers.
  case recheck([PortIndex])
  /// ARP packets on the overlay claimed these addresses.
  case claims(Set<ARPClaim>)
  /// A confirmed address conflict: the claim did not come from the container itself.
  case rival(ARPClaim)
}

package indirect enum MeshRequest {
  /// Input from the mesh's sockets, or an ICMP error.
  case mesh(MeshInput)
  /// The result of resolving a peer's hostname; empty on failure.
  case nameAnswered(String, [UnderlayAddress])
  /// An address, route or carrier appeared, so unreachable peers are worth retrying.
  case reachable
  /// Whether the underlay's BPF program has the current security associations.
  case encryptedPacketsKnown(Bool)
  /// The published snapshot generation (nil while changes are pending), and the oldest one that a
  /// worker may still read.
  case readers(published: UInt64?, oldest: UInt64)
  /// Heartbeats and MTU probes to send over links in the published snapshot.
  case probes([OverlayProbe])
  case sendGossip(GossipChannel, [UInt8], to: GossipRecipients)
  /// The digest of a gossip channel's full state.
  case digest(GossipChannel, GossipDigest)
  /// Rejects a gossip message as a protocol violation.
  case refuse(GossipMessage, problem: String)
}

package indirect enum DNSControlRequest {
  /// The netns ID of the container behind a host interface. Sent before `Event.attached`.
  case inNamespace(Int32, behind: String)
  /// Subscribes to the addresses of these overlay DNS names.
  case namesWanted(Set<String>)
  /// Sets or, without an address, removes a service whose name exists only in one subnet.
  case networkService(String, in: IPv4Prefix, address: IPv4Address?, replicas: [IPv4Address])
}

package indirect enum FailClosedRequest {
  /// Whether a policy change could not be written to the store.
  case policiesUnsaved(Bool)
  /// Policies again restrict these fail-closed ports in the given directions.
  case rulesKnown([PortIndex: Set<FilterDirection>])
  /// The directions of each port that the container's labels restrict, and no policy may.
  case restrictedByLabelsOnly([PortIndex: Set<FilterDirection>])
  /// Whether unknown policies may be in force. Answered by `ReplicatorRequest.held`.
  case policiesInDoubt(Bool)
}

/// How frames reach a peer.
package enum PeerPath: Sendable {
  /// The mesh has a verified route, direct or relayed.
  case routed
  /// The daemon at one end is handing over to its successor, and the route is about to return.
  case upgrading
  /// Only the peer's kernel is known to forward.
  case retained
}

package indirect enum ReplicatorRequest {
  /// Local DNS records were added or removed.
  case named([GossipedDNSRecord])
  /// The results of all health checks that this host runs.
  case health(ReplicaHealth)
  /// Replaces what the runtime knows of the container at these ports.
  case declared([PortIndex], ContainerDeclaration?)
  /// The result of `Effect.allocateService`.
  case serviceAllocated(String, Result<IPv4Prefix, ControlPlaneError>)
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
  /// Makes hosts announce their containers even without a policy or service.
  case membersWanted
  /// Rebuilds the cluster view once for all changes queued so far.
  case directoryDue
}

package indirect enum FirewallRequest {
  /// The host address that serves DNS to containers on Docker bridges, if any.
  case bridgesResolver(IPv4Address?)
  /// Additional UDP ports used by peers.
  case meshPorts([UInt16])
  /// Replaces the service frontends implemented in nftables.
  case hostFrontends([ServiceFrontend])
  /// The backends that can reply through this host without source NAT. Nil masquerades all clients.
  case servers(FirewallRules.NoSNATBackends?)
  /// Replaces the sorted pod addresses for which external clients are not masqueraded.
  case localPods([IPv4Address])
  /// The sorted addresses of the names in `DNSControlRequest.namesWanted`.
  case namesKnown([String: [IPv4Address]])
}

package indirect enum ForwardingRequest {
  /// Stops forwarding to a port that is about to be closed.
  case portLeft(PortIndex)
  /// Replaces the table of VLANs that have containers.
  case vlans(VLANTable)
  /// Replaces the static VTEPs and their paths.
  case endpoints([StaticVTEPRoute])
  case meshState(MeshTableState)
  /// The established connections of a container that is about to get its first filter.
  case running(PortIndex, [ExistingConnection])
  /// Replaces the data plane's service frontends.
  case frontends([Frontend])
  /// Replaces the gateways through which replies to external clients may return.
  case returnPaths(GatewayReturnPaths)
  /// MAC table entries read from the old daemon's BPF maps.
  case stationsInherited([MACAddress: InheritedFastPathState.MACLocation])
  /// An ARP packet claimed an address of the container at `holder`.
  case claimed(ARPClaim, holder: PortIndex)
  /// Requests a `MeshRequest.readers` reply with the snapshot generations in use.
  case readersWanted
  /// Requests a `MeshInput.relayedTraffic` reply about these peers.
  case trafficWanted([PeerName])
}

/// A consumer of next-hop resolution.
package enum NextHopClient: Hashable {
  /// Statically configured VTEPs.
  case endpoint
  /// The mesh's neighbours.
  case neighbour
}

/// Potentially blocking work, which `ControlPlane` runs off its queue.
package indirect enum Effect {
  /// Resolves hostnames. Results arrive as `MeshRequest.nameAnswered`.
  case lookUp([String])
  /// Listens for ICMP path MTU errors about packets from these UDP ports.
  case watchPathMTU(Set<UInt16>)
  /// Persists changes atomically. If `isAwaited`, the result goes to `IPAMController.saveFinished`.
  case save([StoreChange], isAwaited: Bool)
  /// Completes the address allocation request with this ID.
  case grant(UInt64, Result<AddressGrant, ControlPlaneError>)
  /// Installs firewall rules. The result arrives as `Event.enforced`.
  case enforce(FirewallRules)
  /// Probes a replica. The result goes to `HealthChecker.checkFinished`.
  case check(String, HealthProbe)
  /// Serves health check responses. Bind failures go to `NodeHealthController.setTakenPorts`.
  case answerChecks([UInt16: HealthResponse])
  /// Assigns the host an address in a subnet.
  case expose(IPv4Prefix)
  /// Undoes `expose`.
  case hide(IPv4Prefix)
  /// Allocates the address of a service that labels declare.
  case allocateService(String, in: IPv4Prefix)
}

/// The queue of messages that components have sent and the dispatcher has yet to deliver.
package struct EventOutbox {
  private var messages: [Message] = []
  private var afterPublishing: [Message] = []

  package init() {}

  package mutating func send(_ message: Message) { messages.append(message) }

  /// Holds a message back until the snapshot with all earlier changes is published.
  package mutating func sendOncePublished(_ message: Message) { afterPublishing.append(message) }

  /// Broadcasts an event to all components.
  package mutating func emit(_ event: Event) { send(.event(event)) }

  package mutating func perform(_ effect: Effect) { send(.effect(effect)) }

  /// Writes changes to the store. The sender is not notified of the result.
  package mutating func save(_ changes: [StoreChange]) { perform(.save(changes, isAwaited: false)) }

  /// Returns nil when the queue is empty and a snapshot is due.
  package mutating func next() -> Message? { messages.isEmpty ? nil : messages.removeFirst() }

  /// Queues the messages that waited for the snapshot. Returns false if there are none.
  package mutating func published() -> Bool {
    swap(&messages, &afterPublishing)
    return !messages.isEmpty
  }
}
