// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Reports
package import Forwarding
internal import HostNetwork
internal import Inet
internal import Mesh
internal import NameServer
internal import Policy
internal import Routing
internal import Store
internal import Transport

/// What the parts of the control plane hear: news from outside, and what one of them has changed or
/// wants of the others.
enum Event {
  // MARK: From outside

  /// The configuration was read; at the start, and again at each reload.
  case configured(ControlPlane.Options)
  /// Ports are to be made bad on purpose as these say, and no others.
  case faults([PortFault])
  /// A second has passed.
  case second
  /// A minute has passed.
  case minute
  /// Some part's deadline is reached.
  case due
  /// Somebody changed the host's network.
  case hostChanged([NetworkEvent])
  /// Policies of the host's own IPsec may have changed.
  case ipsecChanged
  /// Something changed inside of containers.
  case containersChanged(Set<ContainerEvent>)
  /// Workers have something to tell: hints, or frames for the control plane.
  case workersReported
  /// Something came from the mesh's sockets, or from a router.
  case mesh(MeshInput)
  /// The resolver has answered; no address: it knows none.
  case nameAnswered(String, [UnderlayAddress])
  /// The server that answers queries for names has something to tell.
  case nameServer(NameServerNote)
  /// What `save` asked for is on the disk; or it is not, because of this problem.
  case saved(problem: String?)
  /// Whether the store lacks a change of the policies that could not be written.
  case policiesUnsaved(Bool)
  /// A predecessor's programs know these stations.
  case stationsInherited([MACAddress: KernelInheritance.Place])
  /// What came of `enforce`.
  case enforced(FirewallFindings)
  /// The ports of `healthAnswers` that cannot be had.
  case healthPortsTaken([UInt16])

  // MARK: From the underlay

  /// What it leaves for others to know has changed.
  case underlay(UnderlayFacts)
  /// Peers may be reached that were not: there is an address, a route or a carrier.
  case reachable
  /// How the hosts are reached that somebody wants to reach.
  case ways([UnderlayAddress: OuterWay])
  /// Outer packets for us are sent to these UDP ports.
  case udpPorts(Set<UInt16>)
  /// Whether the underlay's program knows which sealed packets are ours.
  case sealedPacketsKnown(Bool)

  // MARK: From whoever has a port

  /// A port is open; stations may be behind it.
  case portOpened(PortIndex, receivesFloods: Bool)
  /// A port is about to be closed: nothing is to be sent there any more.
  case portLeft(PortIndex)
  /// No snapshot sends there any more; who has the port closes it now.
  case portClosing(PortIndex)

  /// The host has these addresses on the overlay, whoever gave it them.
  case overlayAddresses([IPv4Address])
  /// The hardware address of weft0.
  case hostStation(MACAddress?)

  // MARK: From containers

  /// A container is on the switch, or has other addresses.
  case attached(AttachmentReport)
  /// The container behind a host interface is in the namespace that has this number here; told
  /// before `attached`.
  case inNamespace(Int32, behind: String)
  /// A container is gone, because somebody wanted it so or by itself.
  case detached(AttachmentReport, isWanted: Bool)
  /// These connections run in the container at a port, which is getting its first rules.
  case running(PortIndex, [RunningConnection])
  /// Whether the container at a port sends all that it sends by that; at first it does not.
  case onlyWayOut(PortIndex, Bool)
  /// Containers are to be looked at.
  case look([PortIndex])
  /// Somebody else on the segment says that it has addresses.
  case claims(Set<AddressClaim>)
  /// An address of the container at a port is claimed by somebody else.
  case claimed(AddressClaim, holder: PortIndex)
  /// So it is, and that one is not the container itself.
  case rival(AddressClaim)
  /// The segment is to be asked who has these addresses.
  case askFor([IPv4Address])

  // MARK: For VLANs, and from them

  /// A container is on a VLAN, until `occupant` says that nobody is behind its port. It is never
  /// told of as `attached` or as an occupant.
  case onVLAN(PortIndex, VLANMember)
  /// These VLANs have containers, and no others.
  case vlans(VLANTable)

  // MARK: For isolation, and from it

  /// Who is behind a port, or with nil nobody; told before a frame of theirs can pass.
  case occupant(PortIndex, Isolation.Occupant?)
  /// All that changes the rules at present has been heard.
  case isolationDue
  /// These ports are isolated, and no others.
  case isolation(IsolationRules)

  // MARK: For what holds on all hosts, and from it

  /// It is known who the container at a port is.
  case introduced(PortIndex, Badge)
  /// Names of this host have come or gone.
  case named([NameEntry])
  /// What the API server says now.
  case kubernetes(ClusterState)
  /// What has changed of that, and the bytes that it came in.
  case kubernetesChanged(ClusterChange, length: Int)
  /// All that changes the view of the cluster at present has been heard.
  case directoryDue
  /// That view, and the replicas of its services.
  case cluster(ClusterView, [BalancedServiceReport])
  /// These ports stay closed in these directions, as their rules cannot be known; no others do.
  case held([PortIndex: Set<FilterDirection>])
  /// Policies restrict these of them, in these directions.
  case rulesKnown([PortIndex: Set<FilterDirection>])
  /// The policies of the store are older than those that held when weftd stopped.
  case policiesOutdated
  /// Whether policies may hold that are not known here; `held` is the answer.
  case policiesInDoubt(Bool)
  /// A replica is to be checked, by its key in `Health`.
  case check(String, HealthProbe)
  /// What came of that.
  case checked(String, hasPassed: Bool)
  /// What this host has found of all replicas that it checks.
  case health(Health)
  /// The packet filter is to lead into services here, and nowhere else.
  case entrances([Entrance])
  /// These addresses, in order, are to see the clients that come from outside, and no others.
  case localPods([IPv4Address])
  /// These containers can answer through this host without source NAT; nil: it hides all clients.
  case servers(FirewallRules.Servers?)
  /// Hosts are to tell of their containers, also without a policy or service.
  case membersWanted
  /// The interfaces of this node of Kubernetes have these addresses.
  case localAddresses(Set<UnderlayAddress>)
  /// Load balancers are to get these answers at these ports, and none at others.
  case healthAnswers([UInt16: HealthAnswer])
  /// The addresses of all services, by their names.
  case serviceAddresses([String: IPv4Prefix])
  /// A service needs the host to have an address in a subnet.
  case exposureWanted(IPv4Prefix)

  // MARK: For the filter stage

  /// These ports are filtered, and no others.
  case filters([PortIndex: PortFilter])
  /// These addresses stand for replicas, and no others.
  case frontends([Frontend])
  /// Answers can go back by these gateways, and by no others.
  case returnPaths(ReturnPaths)

  // MARK: From endpoints and peers

  /// These are all the hosts that somebody wants to reach.
  case reach(Set<UnderlayAddress>, for: Destination)
  /// UDP ports at which frames of peers arrive, beside the mesh's own.
  case meshPorts([UInt16])
  /// The ESP packets that are for us.
  case sealedPackets(Set<SecurityAssociation>)
  /// The configured endpoints, and how each is reached.
  case endpoints([EndpointRoute])
  /// What the forwarding tables are to say of the mesh.
  case picture(MeshPicture)
  /// Heartbeats and tests to be sent, over links that the published snapshot has.
  case probes([OverlayProbe])
  /// The names of peers that are to be looked up.
  case lookUp([String])

  // MARK: From addresses

  /// These changes are to be made durable; `saved` says when they are.
  case save([StoreChange])
  /// These changes are to be made durable, and nobody waits for it.
  case note([StoreChange])
  /// The answer to a request for an address, by its number.
  case granted(UInt64, Result<Addresses.Grant, ControlPlaneError>)
  /// The host itself was given these addresses on the overlay, and no others.
  case hostAddresses([IPv4Prefix])
  /// The host itself is to have these addresses on the overlay, as it had when weftd stopped.
  case exposed([IPv4Prefix])

  // MARK: From the firewall, and from names

  /// The packet filter is to have these rules of ours and no others.
  case enforce(FirewallRules)
  /// Containers on Docker's bridges ask the host for names at this address, or with nil none does.
  case bridgesResolver(IPv4Address?)
  /// Somebody wants to know what names on the overlay stand for.
  case namesWanted(Set<String>)
  /// What they stand for, each in the order of addresses.
  case namesKnown([String: [IPv4Address]])

  // MARK: From the mesh, for owners of channels, and from them (`GossipChannel`)

  /// A message came on a channel.
  case heard(GossipMessage)
  /// The owner of a channel is to say all that it knows and the audience lacks.
  case stateWanted(GossipChannel, by: GossipAudience)
  /// The owner of a channel is to answer by `digest`, in any case.
  case digestWanted(GossipChannel)
  /// The digest of all that the owner of a channel knows.
  case digest(GossipChannel, GossipDigest)
  /// These peers are there, though perhaps only by name.
  case peersFound([PeerName])
  /// These peers are gone: whatever is kept about them is to be forgotten.
  case peersForgotten([PeerName])
  /// The daemons of these peers are gone, but their containers are reached; `peersFound` or
  /// `peersForgotten` follows.
  case peersRestarting([PeerName])
  /// The owner of a channel says something.
  case say(GossipChannel, [UInt8], to: GossipAudience)
  /// The owner of a channel says that no peer can mean a message, and why.
  case refuse(GossipMessage, problem: String)

  // MARK: From the tables

  /// Somebody wants to know which snapshots are in use.
  case readersWanted
  /// The generation of the published snapshot, nil while changes wait for room, and the oldest one
  /// that a worker may still read.
  case readers(published: UInt64?, oldest: UInt64)
}

/// Who wants to reach hosts.
enum Destination: Hashable {
  /// The endpoints of the configuration.
  case endpoint
  /// The mesh's neighbours.
  case neighbour
}

/// What a part has to say after an event.
struct Outbox {
  private var events: [Event] = []
  private var later: [Event] = []

  /// All parts hear this next, in their order.
  mutating func tell(_ event: Event) { events.append(event) }

  /// All parts hear this once the snapshot is published that has what was changed until then.
  mutating func tellOncePublished(_ event: Event) { later.append(event) }

  /// The next event; nil if a snapshot is due.
  mutating func next() -> Event? { events.isEmpty ? nil : events.removeFirst() }

  /// The snapshot is published; false if that was all.
  mutating func published() -> Bool {
    swap(&events, &later)
    return !events.isEmpty
  }
}

/// A part of the control plane: a value with private state and one purpose.
///
/// It calls no other part, and none reads its state. What others need to know goes into the
/// outbox; what it knows of them it has heard. `Dispatcher` has the list of all parts, and the
/// order in which they hear each event.
protocol Part: ~Copyable {
  /// Hears an event; does and tells what follows from it.
  mutating func hear(_ event: Event, at now: MeshInstant, _ outbox: inout Outbox)
  /// When it wants to hear `Event.due`; nil: not by itself.
  var deadline: MeshInstant? { get }
  /// The channels of gossip that it owns.
  static var channels: [GossipChannel] { get }
}

extension Part where Self: ~Copyable {
  var deadline: MeshInstant? { nil }
  static var channels: [GossipChannel] { [] }
}

extension PortIndex {
  /// The host's own port, on the other end of weft0.
  package static let host = PortIndex(0)
  /// The interface to the other hosts, through AF_XDP.
  package static let underlay = PortIndex(1)
  /// The kernel's UDP sockets.
  package static let sockets = PortIndex(2000)
  /// Ports that containers may have; above 2000 are only `uplinks`.
  static let containers: Range<UInt16> = 2..<2000
}

extension MeshInstant {
  /// The time since the clock's zero, as the modules count it that know nothing of the mesh.
  var time: Duration { .nanoseconds(Int64(clamping: nanoseconds)) }

  /// Whole seconds of the clock; never 0, which the tables take for unknown.
  var seconds: UInt64 { max(1, nanoseconds / 1_000_000_000) }
}
