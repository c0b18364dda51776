// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import HealthChecks
package import HostNetwork
package import IPAM
package import Inet
package import Mesh
package import Presence
package import Store

/// An entry in the dispatcher's queue. Events, requests and effects share one queue, so they are
/// processed in the order in which they were sent.
package indirect enum Message {
  /// Delivered to all components.
  case event(Event)
  case effect(Effect)
  /// For the presence table. `Event.presence` follows before the next message.
  case presence(PresenceInput)

  // Each of the following is delivered to one component.
  case underlay(UnderlayRequest)
  case hostPort(HostPortRequest)
  case hostAddresses(HostAddressRequest)
  case containers(AttachmentsRequest)
  case peers(MeshRequest)
  case names(DNSControlRequest)
  case failClosed(FailClosedRequest)
  case replicator(ReplicatorRequest)
  case firewall(FirewallRequest)
  case listeners(ListenerRequest)
  case tables(ForwardingRequest)
  /// For `ViewExchange`: replaces a part of the views, by recipient; nil stands for all.
  case views(ViewPart, [PeerName?: [UInt8]])
  /// For `ViewExchange`: the UIDs of the limited hosts in the topology or, on a limited host, of
  /// the full members.
  case viewPeers([PeerName: UInt64])
  /// For `VLANController`: a VLAN container. It causes no `attached` or `attachedContainer` event.
  case onVLAN(PortIndex, VLANMember)
  /// From `IsolationController` to itself, to compute the rules once for all changes in the queue.
  case isolationDue
  /// For `IsolationController`: local named networks that overlap an older network.
  case blockedSubnets(Set<IPv4Prefix>)
  /// For `IsolationController`: the claimed and proposed subnets outside the allocation range.
  case isolatedSubnets(Set<IPv4Prefix>)
  /// For `IPAMController`: the rings of all named networks outside the allocation range.
  case subnetRings([SubnetRingID])
  /// For `IPAMController`: this host uses the ring, and if `isNew` is the one to create it.
  case ringWanted(SubnetRingID, isNew: Bool)
  /// For `IPAMController`: the subnets of all named networks.
  case reservedSubnets(Set<IPv4Prefix>)
  /// For `IPAMController`: the host has given up this address.
  case hostAddressFreed(IPv4Address)
  /// For `IPAMController`: the hosts of each named network.
  case subnetUsers([IPv4Prefix: SubnetUsers])
  /// For `IPAMController`: the addresses of containers on a host whose ranges were taken over.
  case addressesVacated([IPv4Address])
  /// For `ClusterComponents`: the replicator has built a new view.
  case clusterViewChanged
  /// From a `ClaimSource`: the claims must be resolved again.
  case claimsChanged
  /// For `PortForwardController`: the sorted addresses of the names that it has subscribed to.
  case targetsResolved([String: [IPv4Address]])
  /// For `SourceIPPreserver`: whether all of a container's traffic uses the port; false at first.
  case soleEgress(PortIndex, Bool)
  /// For `LoadBalancerController`: the addresses of this Kubernetes node's interfaces.
  case localAddresses(Set<UnderlayAddress>)
  /// For `IntentReconciler`: asks for an address in a subnet that no other station uses.
  case addressWanted(by: AddressUser, in: IPv4Prefix)
}

/// What a component needs an address for.
package enum AddressUser: Sendable {
  /// The result goes to `HostAddressController.finishAllocation`.
  case host
  /// The result arrives as `ReplicatorRequest.serviceAllocated`.
  case labelService(String)
  /// The result goes to `ImportController.finishAllocation`.
  case `import`(String)
}

/// Potentially blocking work, which `ControlPlane` runs off its queue.
package indirect enum Effect {
  /// Resolves hostnames. Results arrive as `MeshRequest.nameAnswered`.
  case lookUp([String])
  /// Listens for ICMP path MTU errors about packets from these UDP ports.
  case watchPathMTU(Set<UInt16>)
  /// Opens or closes the underlay port. `UnderlayRequest.portChanged` follows.
  case changeUnderlayPort(@Sendable () -> Void)
  /// Persists changes atomically. If `isAwaited`, the result goes to `IPAMController.saveFinished`.
  case save([StoreChange], isAwaited: Bool)
  /// Sends a gossip unicast once the store has written all earlier changes, or has failed to.
  case sendOnceSaved(GossipChannel, [UInt8], to: PeerName)
  /// The outcome goes to `MembershipController.finish`.
  case writeKeyFiles(KeyFileWrite)
  /// Follows the earlier writes. The outcome goes to `MembershipController.finish`.
  case readKeyFiles(KeyFileRead)
  /// Installs firewall rules. The result arrives as `Event.enforced`.
  case enforce(FirewallRules)
  /// Probes the replica with this key. The result goes to `HealthChecker.checkFinished`.
  case check(String, HealthProbe)
  /// Serves health check responses. Bind failures go to `NodeHealthController.setTakenPorts`.
  case answerChecks([UInt16: HealthResponse])
  /// Resolves the target of an import. The result goes to `IntentReconciler.finishLookup`.
  case lookUpTarget(String)
  /// Sends ARP packets through weft0. Those about the addresses go to `ImportController.receive`.
  case exchangeARP([ARPMessage], listeningFor: Set<IPv4Address>)
}
