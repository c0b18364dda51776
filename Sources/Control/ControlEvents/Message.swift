// SPDX-License-Identifier: Apache-2.0

package import ControlTypes
package import DNS
package import Forwarding
package import HostNetwork
package import Inet
package import Mesh
package import Policy
internal import Reports
package import Routing
package import Store
package import Transport

/// An entry in the dispatcher's queue. Events, requests and effects share one queue, so they are
/// processed in the order in which they were sent.
package indirect enum Message {
  /// Delivered to all parts.
  case event(Event)
  case effect(Effect)

  // Each of the following is delivered to one part.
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
  /// For `ClusterComponents`: the directory has a new view.
  case clusterViewChanged
  /// For `SourceIPPreserver`: whether a container routes all traffic through the port. Initially
  /// false.
  case onlyWayOut(PortIndex, Bool)
  /// For `LoadBalancerController`: the addresses of this Kubernetes node's interfaces.
  case localAddresses(Set<UnderlayAddress>)
}

package indirect enum UnderlayRequest {
  /// Policies of the host's own IPsec may have changed.
  case ipsecChanged
  /// These are all the hosts that somebody wants to reach.
  case reach(Set<UnderlayAddress>, for: NextHopClient)
  /// UDP ports at which frames of peers arrive, beside the mesh's own.
  case meshPorts([UInt16])
  /// The ESP packets that are for us.
  case encryptedPackets(Set<SecurityAssociation>)
}

package indirect enum HostPortRequest {
  /// The host itself is to have these addresses on the overlay, as it had when weftd stopped.
  case exposed([IPv4Prefix])
  /// The segment is to be asked who has these addresses.
  case askFor([IPv4Address])
}

package indirect enum AttachmentsRequest {
  /// Containers are to be looked at.
  case recheck([PortIndex])
  /// Somebody else on the segment says that it has addresses.
  case claims(Set<ARPClaim>)
  /// So it is, and that one is not the container itself.
  case rival(ARPClaim)
}

package indirect enum MeshRequest {
  /// Something came from the mesh's sockets, or from a router.
  case mesh(MeshInput)
  /// The resolver has answered; no address: it knows none.
  case nameAnswered(String, [UnderlayAddress])
  /// Peers may be reached that were not: there is an address, a route or a carrier.
  case reachable
  /// Whether the underlay's program knows which sealed packets are ours.
  case encryptedPacketsKnown(Bool)
  /// The generation of the published snapshot, nil while changes wait for room, and the oldest one
  /// that a worker may still read.
  case readers(published: UInt64?, oldest: UInt64)
  /// Heartbeats and tests to be sent, over links that the published snapshot has.
  case probes([OverlayProbe])
  /// The owner of a channel says something.
  case sendGossip(GossipChannel, [UInt8], to: GossipRecipients)
  /// The digest of all that the owner of a channel knows.
  case digest(GossipChannel, GossipDigest)
  /// The owner of a channel says that no peer can mean a message, and why.
  case refuse(GossipMessage, problem: String)
}

package indirect enum DNSControlRequest {
  /// The container behind a host interface is in the namespace that has this number here; told
  /// before `attached`.
  case inNamespace(Int32, behind: String)
  /// Somebody wants to know what names on the overlay stand for.
  case namesWanted(Set<String>)
}

package indirect enum FailClosedRequest {
  /// Whether the store lacks a change of the policies that could not be written.
  case policiesUnsaved(Bool)
  /// Policies restrict these of them, in these directions.
  case rulesKnown([PortIndex: Set<FilterDirection>])
  /// Whether policies may hold that are not known here; `held` is the answer.
  case policiesInDoubt(Bool)
}

package indirect enum ReplicatorRequest {
  /// Names of this host have come or gone.
  case named([NameEntry])
  /// What this host has found of all replicas that it checks.
  case health(ReplicaHealth)
  /// What the API server says now.
  case kubernetes(KubernetesState)
  /// What has changed of that, and the bytes that it came in.
  case kubernetesChanged(KubernetesDelta, length: Int)
  /// These ports stay closed in these directions, as their rules cannot be known; no others do.
  case held([PortIndex: Set<FilterDirection>])
  /// The policies of the store are older than those that held when weftd stopped.
  case policiesOutdated
  /// Hosts are to tell of their containers, also without a policy or service.
  case membersWanted
  /// All that changes the view of the cluster at present has been heard.
  case directoryDue
}

package indirect enum FirewallRequest {
  /// Containers on Docker's bridges ask the host for names at this address, or with nil none does.
  case bridgesResolver(IPv4Address?)
  /// The packet filter is to lead into services here, and nowhere else.
  case hostFrontends([ServiceFrontend])
  /// These containers can answer through this host without source NAT; nil: it hides all clients.
  case servers(FirewallRules.NoSNATBackends?)
  /// These addresses, in order, are to see the clients that come from outside, and no others.
  case localPods([IPv4Address])
  /// What they stand for, each in the order of addresses.
  case namesKnown([String: [IPv4Address]])
}

package indirect enum ForwardingRequest {
  /// A port is about to be closed: nothing is to be sent there any more.
  case portLeft(PortIndex)
  /// These VLANs have containers, and no others.
  case vlans(VLANTable)
  /// The configured endpoints, and how each is reached.
  case endpoints([EndpointRoute])
  /// What the forwarding tables are to say of the mesh.
  case meshState(MeshTableState)
  /// These connections run in the container at a port, which is getting its first rules.
  case running(PortIndex, [ExistingConnection])
  /// These addresses stand for replicas, and no others.
  case frontends([Frontend])
  /// Answers can go back by these gateways, and by no others.
  case returnPaths(ReturnPaths)
  /// A predecessor's programs know these stations.
  case stationsInherited([MACAddress: InheritedFastPathState.MACLocation])
  /// An address of the container at a port is claimed by somebody else.
  case claimed(ARPClaim, holder: PortIndex)
  /// Somebody wants to know which snapshots are in use.
  case readersWanted
}

/// Who wants to reach hosts.
package enum NextHopClient: Hashable {
  /// The endpoints of the configuration.
  case endpoint
  /// The mesh's neighbours.
  case neighbour
}

/// What whoever runs this is to do beside it, as it may take long.
package indirect enum Effect {
  /// Ask the resolver for these names; the answers are `MeshRequest.nameAnswered`.
  case lookUp([String])
  /// Hear what routers say of packets from these UDP ports.
  case watchPathMTU(Set<UInt16>)
  /// Make these changes durable, all or none; what comes of it is `IPAMController.saveFinished` if
  /// that `isAwaited`.
  case save([StoreChange], isAwaited: Bool)
  /// Tell who asked for an address, by the request's number.
  case grant(UInt64, Result<AddressGrant, ControlPlaneError>)
  /// Have the packet filter hold these rules; what comes of it is `Event.enforced`.
  case enforce(FirewallRules)
  /// Check a replica; what comes of it is `HealthChecker.checkFinished`.
  case check(String, HealthProbe)
  /// Answer health checks; what comes of it is `NodeHealthController.setTakenPorts`.
  case answerChecks([UInt16: HealthResponse])
  /// Give the host an address in a subnet.
  case expose(IPv4Prefix)
}

/// The queue of messages that parts have sent and the dispatcher has not delivered yet.
package struct EventOutbox {
  private var messages: [Message] = []
  private var afterPublishing: [Message] = []

  package init() {}

  package mutating func send(_ message: Message) { messages.append(message) }

  /// Holds a message back until the snapshot with all earlier changes is published.
  package mutating func sendOncePublished(_ message: Message) { afterPublishing.append(message) }

  /// Broadcasts an event to all parts.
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
