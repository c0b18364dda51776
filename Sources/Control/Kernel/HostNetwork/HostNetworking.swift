// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Forwarding
internal import Glibc
package import Inet
internal import Posix
internal import Synchronization

/// The control plane's interface to the host's network.
///
/// `KernelHost` is the real implementation. Tests substitute a simulated one.
package protocol HostNetworking: Sendable {
  // MARK: Interfaces

  /// Looks up an interface by name or altname.
  func link(named name: String) throws(HostNetworkError) -> Link?
  func link(at index: InterfaceIndex) throws(HostNetworkError) -> Link?
  /// Returns the IPv4 addresses of an interface, or of all if nil.
  func addresses(of index: InterfaceIndex?) throws(HostNetworkError) -> [IPv4Prefix]
  /// Returns an interface's active queue counts.
  func queues(of link: Link) throws(HostNetworkError) -> QueueCounts
  /// Returns the kind of each interface's shaping qdisc; see `NetlinkSocket.shapers()`.
  func shapers() throws(HostNetworkError) -> [InterfaceIndex: String]
  /// Adds or removes an altname. Idempotent, and succeeds if the interface is gone.
  func setAltName(
    _ name: String, isGiven: Bool, of index: InterfaceIndex) throws(HostNetworkError)
  /// Returns a filter through which the interface can be made to receive a VLAN's frames.
  func receive(vlan number: UInt16, on link: Link) throws(HostNetworkError) -> VLANReceiveFilter

  // MARK: Underlay routing

  /// Returns the addresses of each interface by its name, without IPv6 link-local ones.
  func addressesByInterface() throws(HostNetworkError) -> [String: [UnderlayAddress]]
  /// Returns the IPv4 and IPv6 addresses usable for the underlay, of one interface or all.
  func underlayAddresses(of index: InterfaceIndex?) throws(HostNetworkError) -> [UnderlayPrefix]
  /// Resolves the next hop through an interface, and makes the kernel keep its neighbour entry
  /// fresh.
  func nextHop(
    for address: UnderlayAddress, through index: InterfaceIndex
  ) throws(HostNetworkError) -> NextHopState
  /// Returns the route that a kernel socket would use, or nil if there is none.
  func socketRoute(to address: UnderlayAddress) throws(HostNetworkError) -> SocketRoute?
  /// Returns the interfaces of all next hops of the route to an address.
  func uplinks(to address: UnderlayAddress) throws(HostNetworkError) -> [Link]
  /// Describes a route that each subnet overlaps, if any; see `NetlinkSocket.routes(overlapping:)`.
  func routes(overlapping subnets: [IPv4Prefix]) throws(HostNetworkError) -> [IPv4Prefix: String]
  /// See `NetlinkSocket.setGatewayRoutes`.
  func setGatewayRoutes(
    _ routes: [GatewayRoute], through index: InterfaceIndex) throws(HostNetworkError)
  /// See `NetlinkSocket.interface(overriding:through:)`.
  func interface(
    overriding route: GatewayRoute, through index: InterfaceIndex
  ) throws(HostNetworkError) -> Link?
  /// Returns the host's IPsec policies in priority order.
  func ipsecPolicies() throws(HostNetworkError) -> [IPsecPolicy]
  /// Resolves a hostname with the system resolver. May block for a long time.
  func addresses(ofName name: String) -> [UnderlayAddress]
  /// Returns the local ports of the host's UDP sockets.
  func usedUDPPorts() throws(HostNetworkError) -> Set<UInt16>
  /// Deletes the neighbour entries created by `nextHop`, in this or an earlier process, except for
  /// `wanted` on the given interface.
  func forgetNeighbours(
    except wanted: Set<UnderlayAddress>, on index: InterfaceIndex?
  ) throws(HostNetworkError)

  // MARK: The host's own interface

  /// Creates the weft0 veth pair, or reuses an existing one.
  func makeHostPair(_ options: HostVethPair.Options) throws(HostNetworkError) -> HostVethPair
  func removeHostPair() throws(HostNetworkError)
  /// Adds an address to a host interface, if missing, and sends gratuitous ARP. With `isFallback`,
  /// any other route to the subnet can still be added, and takes precedence.
  func give(_ address: IPv4Prefix, to link: Link, isFallback: Bool) throws(HostNetworkError)
  /// Removes an address from a host interface, if present.
  func take(_ address: IPv4Prefix, from link: Link) throws(HostNetworkError)
  /// Returns a sender of self-test frames from the host end, or nil if unsupported.
  func testFrameSender(of pair: HostVethPair) throws(HostNetworkError) -> TestFrameSender?
  /// Returns the multicast groups that a host interface has joined.
  func groups(of link: Link) throws(HostNetworkError) -> Set<UnderlayAddress>
  func neighbourTables() -> [NeighbourTableUsage]
  /// Opens an ARP listener on an interface.
  func openARPListener(on link: Link) throws(HostNetworkError) -> any ARPListener

  // MARK: The resolver

  /// Creates the interface that receives containers' DNS queries. Nil on a host without containers.
  func makeResolverInterface(
    at addresses: IPv4Prefix
  ) throws(HostNetworkError) -> DNSMacvlanInterface?
  /// Adds or removes the route that delivers the resolver address locally. `link` is weft0.
  func setResolverRoute(
    to address: IPv4Address, on link: Link, exists: Bool) throws(HostNetworkError)

  // MARK: Containers

  /// Returns the IPv4 addresses in the namespace with this netns ID.
  func addresses(inNamespace number: Int32) throws(HostNetworkError) -> [IPv4Address]
  /// Returns the inode of the network namespace at a path. Throws if it is the host's own.
  func containerNamespace(at path: String) throws(HostNetworkError) -> UInt64
  /// Lists the existing attachments and the leftovers of interrupted ones.
  func attachments() throws(HostNetworkError) -> RecoveredAttachments
  /// Deletes the leftovers of interrupted attaches and returns their names.
  func removeUnfinished(of listing: RecoveredAttachments) throws(HostNetworkError) -> [String]
  /// Creates a container's veth pair with both ends down.
  func prepare(
    _ specification: AttachSpecification
  ) throws(HostNetworkError) -> any PreparedContainerVeth
  /// Reads the state of a container's veth pair. Returns nil if it changed during the inspection.
  func inspect(_ interface: ContainerInterface) throws(HostNetworkError) -> ContainerLinkState?
  /// Completes an attachment after the runtime has moved its interface into the container.
  func adopt(
    _ interface: ContainerInterface, _ presence: ContainerLinkState.LinkDetails
  ) throws(HostNetworkError) -> ContainerInterface
  /// Whether the container end was moved to another namespace while weftd was down.
  func wasMoved(_ interface: ContainerInterface) throws(HostNetworkError) -> Bool
  /// Changes a container's interface and its record.
  func change(
    _ interface: inout ContainerInterface, _ change: ContainerInterfaceChange
  ) throws(HostNetworkError)
  /// Sends gratuitous ARP for the container's addresses.
  func announce(_ interface: ContainerInterface) throws(HostNetworkError)
  /// Returns the multicast groups that the container's kernel has joined on the interface.
  func groups(of interface: ContainerInterface) throws(HostNetworkError) -> Set<UnderlayAddress>
  /// Returns a container's established TCP and UDP connections.
  func runningConnections(
    of interface: ContainerInterface
  ) throws(HostNetworkError) -> [ExistingConnection]
  /// Returns the targets of the connections that the host translates with DNAT alone.
  func redirections() throws(HostNetworkError) -> [ConnectionKey: SocketAddress]
  /// Returns the interface's role in the container's default routing.
  func routes(of interface: ContainerInterface) throws(HostNetworkError) -> DefaultRouteRole
  /// Adds or repairs the routing that `ReplyRoutes` needs, for the interfaces of one container.
  /// Returns nil unless `isOn` and some interface can carry replies.
  func routeReplies(
    through interfaces: [ContainerInterface], isOn: Bool
  ) throws(HostNetworkError) -> ReplyRoutes?
  /// Classifies the interfaces of a namespace other than loopback and those in `weft`.
  func secondaryLinks(
    inNamespace id: Int32, excluding weft: [InterfaceIndex]
  ) throws(HostNetworkError) -> SecondaryLinks
  /// Connects to nftables in a container's namespace.
  func netfilter(
    in namespace: NamespaceReference
  ) throws(HostNetworkError) -> any ContainerNetfilter
  /// Connects to the host's tables for secondary interfaces.
  func hostEndNetfilter() throws(HostNetworkError) -> any HostEndNetfilter
  func dnsFallback() throws(HostNetworkError) -> any DNSFallbackHost
  func delete(_ interface: ContainerInterface) throws(HostNetworkError)
  func deleteAll(_ interfaces: [ContainerInterface]) throws(HostNetworkError)

  // MARK: Ports in shared memory

  /// Listens for memif clients. An abstract socket is created in the given network namespace.
  func listen(at name: String, in namespace: String?) throws(HostNetworkError) -> MemifSocket
  func hasSocketFile(at path: String) -> Bool
  /// Removes a socket file, unless a process is listening on it.
  func removeSocketFile(at path: String)
  /// Creates a tap device, assigns its address and brings it up.
  func makeTap(_ options: Tap.Options) throws(HostNetworkError) -> Tap
}

extension HostNetworking {
  package func deleteAll(_ interfaces: [ContainerInterface]) throws(HostNetworkError) {
    for interface in interfaces { try delete(interface) }
  }

  /// Describes a route that a subnet overlaps, or may overlap if the routes cannot be read.
  package func route(overlapping subnet: IPv4Prefix) -> String? {
    do { return try routes(overlapping: [subnet])[subnet] } catch {
      return "routes that cannot be read (\(error))"
    }
  }
}

/// A change to a container's interface or its attachment record.
package enum ContainerInterfaceChange: Equatable, Sendable {
  case add(IPv4Prefix)
  case remove(IPv4Prefix)
  /// Records that the interface was renamed in the container.
  case recordName(String)
  /// Records that addresses were removed externally.
  case recordLoss([IPv4Prefix])
  /// Disables TX offloads (see `EthtoolOffloads`).
  case disableOffloads
  /// Adds a route through the interface.
  case route(IPv4Prefix)
  /// Derives the IPv6 addresses and route from the IPv4 ones, if IPv6 is enabled.
  case mirror
  /// Replaces the limits of the label `weft.bandwidth`.
  case limit(Bandwidth?)
}

/// A container's veth pair that has been created but is still down.
package protocol PreparedContainerVeth: AnyObject {
  var hostEnd: Link { get }
  /// Returns a sender of self-test frames from the container end, or nil if unsupported.
  func testFrameSender() throws(HostNetworkError) -> TestFrameSender?
  /// Configures the container end and brings both ends up. Deletes the pair on failure.
  func finish() throws(HostNetworkError) -> ContainerInterface
  /// Deletes the veth pair.
  func discard()
}

/// Sends ARP probes and observes which hosts claim which addresses.
package protocol ARPListener: AnyObject {
  var interface: InterfaceIndex { get }
  /// Sends an ARP probe.
  func sendQuery(_ address: IPv4Address) throws(HostNetworkError)
  /// Sends any Ethernet frame.
  func send(_ frame: [UInt8]) throws(HostNetworkError)
  /// Returns the claims received since the last call, waiting at most `milliseconds` for the first.
  func claims(waitingFor milliseconds: Int32) -> Set<ARPClaim>
}

extension ARPMonitor: ARPListener {}

/// The real host network, in the namespace of the thread that created this object.
///
/// Container operations use the calling thread's namespace, which in the daemon is the same.
package final class KernelHost: HostNetworking {
  private let netlink: Mutex<NetlinkSocket>
  /// The socket for IPsec policies; nil on a kernel without IPsec.
  private let xfrm: Mutex<NetlinkSocket?>
  private let queueCounter: ActiveQueueCountReader
  private let ipv6: ContainerIPv6Prefix?

  /// With an `ipv6` prefix, each overlay IPv4 address also gets a derived IPv6 address.
  package init(ipv6: ContainerIPv6Prefix? = nil) throws(HostNetworkError) {
    self.ipv6 = ipv6
    if ipv6 != nil, try Sysctl("net/ipv6/conf/all/forwarding").value() == nil {
      throw .noIPv6
    }
    netlink = Mutex(try NetlinkSocket())
    xfrm = Mutex(try Self.openXfrm())
    queueCounter = try ActiveQueueCountReader()
  }

  private static func openXfrm() throws(HostNetworkError) -> NetlinkSocket? {
    do { return try NetlinkSocket(family: .xfrm) } catch {
      guard case .system(let failure) = error, failure.errno == EPROTONOSUPPORT
      else { throw error }
      return nil
    }
  }

  private func asking<Value>(
    _ body: (inout NetlinkSocket) throws(HostNetworkError) -> sending Value
  ) throws(HostNetworkError) -> Value {
    try netlink.withLock { (netlink) throws(HostNetworkError) in try body(&netlink) }
  }

  package func link(named name: String) throws(HostNetworkError) -> Link? {
    try asking { (netlink) throws(HostNetworkError) in try netlink.link(named: name) }
  }

  package func link(at index: InterfaceIndex) throws(HostNetworkError) -> Link? {
    try asking { (netlink) throws(HostNetworkError) in try netlink.link(at: index) }
  }

  package func addresses(of index: InterfaceIndex?) throws(HostNetworkError) -> [IPv4Prefix] {
    try asking { (netlink) throws(HostNetworkError) in
      try netlink.addresses(of: index).map(\.prefix)
    }
  }

  package func queues(of link: Link) throws(HostNetworkError) -> QueueCounts {
    try queueCounter.counts(of: link)
  }

  package func shapers() throws(HostNetworkError) -> [InterfaceIndex: String] {
    try asking { (netlink) throws(HostNetworkError) in try netlink.shapers() }
  }

  package func setAltName(
    _ name: String, isGiven: Bool, of index: InterfaceIndex
  ) throws(HostNetworkError) {
    try asking { (netlink) throws(HostNetworkError) in
      try netlink.setAltName(name, isGiven: isGiven, of: index)
    }
  }

  package func nextHop(
    for address: UnderlayAddress, through index: InterfaceIndex
  ) throws(HostNetworkError) -> NextHopState {
    try asking { (netlink) throws(HostNetworkError) in
      try netlink.resolveNextHop(for: address, through: index)
    }
  }

  package func uplinks(to address: UnderlayAddress) throws(HostNetworkError) -> [Link] {
    try asking { (netlink) throws(HostNetworkError) in try netlink.uplinks(to: address) }
  }

  package func socketRoute(to address: UnderlayAddress) throws(HostNetworkError) -> SocketRoute? {
    try asking { (netlink) throws(HostNetworkError) in try netlink.socketRoute(to: address) }
  }

  package func routes(
    overlapping subnets: [IPv4Prefix]
  ) throws(HostNetworkError) -> [IPv4Prefix: String] {
    try asking { (netlink) throws(HostNetworkError) in try netlink.routes(overlapping: subnets) }
  }

  package func setGatewayRoutes(
    _ routes: [GatewayRoute], through index: InterfaceIndex
  ) throws(HostNetworkError) {
    try asking { (netlink) throws(HostNetworkError) in
      try netlink.setGatewayRoutes(routes, through: index)
    }
  }

  package func interface(
    overriding route: GatewayRoute, through index: InterfaceIndex
  ) throws(HostNetworkError) -> Link? {
    try asking { (netlink) throws(HostNetworkError) in
      try netlink.interface(overriding: route, through: index)
    }
  }

  package func ipsecPolicies() throws(HostNetworkError) -> [IPsecPolicy] {
    try xfrm.withLock { (xfrm) throws(HostNetworkError) in try xfrm?.ipsecPolicies() ?? [] }
  }

  package func usedUDPPorts() throws(HostNetworkError) -> Set<UInt16> {
    try ContainerSockets.read(transports: [17]).localPorts
  }

  package func addresses(ofName name: String) -> [UnderlayAddress] {
    SystemResolver.addresses(of: name)
  }

  package func underlayAddresses(
    of index: InterfaceIndex?
  ) throws(HostNetworkError) -> [UnderlayPrefix] {
    try asking { (netlink) throws(HostNetworkError) in
      try netlink.underlayAddresses(of: index).map(\.prefix)
    }
  }

  package func addressesByInterface() throws(HostNetworkError) -> [String: [UnderlayAddress]] {
    try asking { (netlink) throws(HostNetworkError) in
      let all = Dictionary(grouping: try netlink.underlayAddresses(), by: \.interface)
      var found: [String: [UnderlayAddress]] = [:]
      for (index, addresses) in all {
        guard let link: Link = try netlink.link(at: index) else { continue }
        found[link.name] = addresses.map(\.prefix.address)
        if link.isLoopback { found[link.name]?.append(UnderlayAddress(IPv6Address.loopback)) }
      }
      return found
    }
  }

  package func forgetNeighbours(
    except wanted: Set<UnderlayAddress>, on index: InterfaceIndex?
  ) throws(HostNetworkError) {
    try asking { (netlink) throws(HostNetworkError) in
      try netlink.removeManagedNeighbours(except: wanted, on: index)
    }
  }

  package func makeHostPair(
    _ options: HostVethPair.Options
  ) throws(HostNetworkError) -> HostVethPair {
    let pair: HostVethPair = try HostVethPair.create(options)
    try mirror(on: pair.host)
    return pair
  }

  package func removeHostPair() throws(HostNetworkError) { try HostVethPair.remove() }

  package func give(
    _ address: IPv4Prefix, to link: Link, isFallback: Bool
  ) throws(HostNetworkError) {
    try asking { (netlink) throws(HostNetworkError) in
      guard try !netlink.addresses(of: link.index).map(\.prefix).contains(address) else { return }
      try netlink.addAddress(address, to: link.index, metric: isFallback ? .max : nil)
    }
    // Sending fails while the interface is down, which is harmless.
    if let mac = link.mac {
      try? GratuitousARP.announce(address.address, at: mac, on: link.index)
    }
    try mirror(on: link)
  }

  /// Syncs a host interface's IPv6 addresses with its IPv4 addresses.
  private func mirror(on link: Link) throws(HostNetworkError) {
    guard let ipv6 else { return }
    let added: [IPv6Prefix] = try asking { (netlink) throws(HostNetworkError) in
      let addresses: [IPv4Prefix] = try netlink.addresses(of: link.index).map(\.prefix)
      return try netlink.mirror(addresses, on: link, in: ipv6)
    }
    guard let mac: MACAddress = link.mac else { return }
    for one in added { try? GratuitousARP.announce(one.address, at: mac, on: link.index) }
  }

  package func take(_ address: IPv4Prefix, from link: Link) throws(HostNetworkError) {
    try asking { (netlink) throws(HostNetworkError) in
      _ = try netlink.removeAddress(address, from: link.index)
    }
    try mirror(on: link)
  }

  package func testFrameSender(of pair: HostVethPair) throws(HostNetworkError) -> TestFrameSender? {
    try TestFrameSender(of: pair)
  }

  package func groups(of link: Link) throws(HostNetworkError) -> Set<UnderlayAddress> {
    try JoinedGroups.read(of: link.index)
  }

  package func groups(
    of interface: ContainerInterface
  ) throws(HostNetworkError) -> Set<UnderlayAddress> { try interface.joinedGroups() }

  package func neighbourTables() -> [NeighbourTableUsage] { NeighbourTableUsage.read() }

  package func openARPListener(
    on link: Link
  ) throws(HostNetworkError) -> any ARPListener {
    try ARPMonitor(on: link)
  }

  package func receive(
    vlan number: UInt16, on link: Link
  ) throws(HostNetworkError) -> VLANReceiveFilter {
    try VLANReceiveFilter(number, on: link)
  }

  package func makeResolverInterface(
    at addresses: IPv4Prefix
  ) throws(HostNetworkError) -> DNSMacvlanInterface? {
    try DNSMacvlanInterface(addresses: addresses)
  }

  package func setResolverRoute(
    to address: IPv4Address, on link: Link, exists: Bool
  ) throws(HostNetworkError) {
    try asking { (netlink) throws(HostNetworkError) in
      try DNSMacvlanInterface.setHostRoute(to: address, on: link, exists: exists, &netlink)
    }
  }

  package func addresses(inNamespace number: Int32) throws(HostNetworkError) -> [IPv4Address] {
    try asking { (netlink) throws(HostNetworkError) in
      try netlink.addresses(namespace: number).map(\.prefix.address)
    }
  }

  package func containerNamespace(at path: String) throws(HostNetworkError) -> UInt64 {
    let namespace = try NetworkNamespace(path: path)
    guard try !namespace.isOwn else { throw HostNetworkError.hostNamespace(path: path) }
    return namespace.identity.inode
  }

  package func attachments() throws(HostNetworkError) -> RecoveredAttachments {
    try RecoveredAttachments.read()
  }

  package func removeUnfinished(
    of listing: RecoveredAttachments
  ) throws(HostNetworkError) -> [String] {
    try listing.removeUnfinished()
  }

  package func prepare(
    _ specification: AttachSpecification
  ) throws(HostNetworkError) -> any PreparedContainerVeth {
    var specification: AttachSpecification = specification
    if specification.vlan == nil { specification.ipv6 = ipv6 }
    return try KernelPreparedContainerVeth(specification)
  }

  package func inspect(
    _ interface: ContainerInterface
  ) throws(HostNetworkError) -> ContainerLinkState? {
    try asking { (netlink) throws(HostNetworkError) in try netlink.inspect(interface) }
  }

  package func adopt(
    _ interface: ContainerInterface, _ presence: ContainerLinkState.LinkDetails
  ) throws(HostNetworkError) -> ContainerInterface { try interface.arrived(presence) }

  package func wasMoved(_ interface: ContainerInterface) throws(HostNetworkError) -> Bool {
    try asking { (netlink) throws(HostNetworkError) in try netlink.wasMoved(interface) }
  }

  package func change(
    _ interface: inout ContainerInterface, _ change: ContainerInterfaceChange
  ) throws(HostNetworkError) {
    switch change {
    case .add(let prefix): try interface.addAddress(prefix)
    case .remove(let prefix): try interface.removeAddress(prefix)
    case .recordName(let name): try interface.recordName(name)
    case .recordLoss(let addresses): try interface.recordLoss(of: addresses)
    case .disableOffloads: try interface.disableOffloads()
    case .route(let addresses): try interface.addRoute(to: addresses)
    case .limit(let bandwidth): try interface.limit(to: bandwidth)
    case .mirror: if let ipv6 { try interface.mirror(in: ipv6) }
    }
  }

  package func announce(_ interface: ContainerInterface) throws(HostNetworkError) {
    try interface.announce(alsoIn: interface.record.vlan == nil ? ipv6 : nil)
  }

  package func runningConnections(
    of interface: ContainerInterface
  ) throws(HostNetworkError) -> [ExistingConnection] { try interface.runningConnections() }

  package func redirections() throws(HostNetworkError) -> [ConnectionKey: SocketAddress] {
    try ConntrackFlow.redirections()
  }

  package func routes(
    of interface: ContainerInterface
  ) throws(HostNetworkError) -> DefaultRouteRole { try interface.routes() }

  package func secondaryLinks(
    inNamespace id: Int32, excluding weft: [InterfaceIndex]
  ) throws(HostNetworkError) -> SecondaryLinks {
    try asking { (netlink) throws(HostNetworkError) in
      try netlink.secondaryLinks(inNamespace: id, excluding: weft)
    }
  }

  package func delete(_ interface: ContainerInterface) throws(HostNetworkError) {
    try interface.detach()
  }

  package func deleteAll(_ interfaces: [ContainerInterface]) throws(HostNetworkError) {
    try ContainerInterface.detach(interfaces)
  }

  package func listen(
    at name: String, in namespace: String?
  ) throws(HostNetworkError) -> MemifSocket {
    guard let namespace, MemifSocket.isAbstract(name) else {
      return try MemifSocket.listening(at: name)
    }
    return try NetworkNamespace(path: namespace).run { () throws(HostNetworkError) in
      try MemifSocket(listeningAt: name)
    }
  }

  package func hasSocketFile(at path: String) -> Bool { MemifSocket.hasFile(at: path) }

  package func removeSocketFile(at path: String) { MemifSocket.removeFile(at: path) }

  package func makeTap(_ options: Tap.Options) throws(HostNetworkError) -> Tap { try Tap(options) }
}

/// Boxes a noncopyable `PreparedInterface`, which can be finished or discarded once.
private final class KernelPreparedContainerVeth: PreparedContainerVeth {
  let hostEnd: Link
  private var prepared: PreparedInterface?

  init(_ specification: AttachSpecification) throws(HostNetworkError) {
    // The generator is used only if the caller gave no MAC address.
    var random = SystemRandomNumberGenerator()
    let prepared = try PreparedInterface(specification, using: &random)
    hostEnd = prepared.hostEnd
    self.prepared = consume prepared
  }

  func testFrameSender() throws(HostNetworkError) -> TestFrameSender? {
    guard let prepared = prepared.take() else { return nil }
    do {
      let sender = try prepared.testFrameSender()
      self.prepared = consume prepared
      return sender
    } catch {
      self.prepared = consume prepared
      throw error
    }
  }

  func finish() throws(HostNetworkError) -> ContainerInterface {
    guard let prepared = prepared.take() else {
      throw .interfaceMissing(name: hostEnd.name)
    }
    return try prepared.finish()
  }

  func discard() {
    if let prepared = prepared.take() { prepared.discard() }
  }
}
