// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import Inet
internal import Glibc
internal import Synchronization

/// The network of one host, as far as the control plane works with it.
///
/// `KernelHost` is the real one. With another one whole hosts run without a kernel.
package protocol HostNetworking: Sendable {
  // MARK: Interfaces

  /// The interface of a name, its own or another one that it has; nil if there is none.
  func link(named name: String) throws(HostNetworkError) -> Link?
  /// The interface of a number; nil if there is none.
  func link(at index: InterfaceIndex) throws(HostNetworkError) -> Link?
  /// The IPv4 addresses of an interface, or of all.
  func addresses(of index: InterfaceIndex?) throws(HostNetworkError) -> [IPv4Prefix]
  /// The queues that an interface uses.
  func queues(of link: Link) throws(HostNetworkError) -> QueueCounts
  /// Gives an interface another name (altname) or takes it away, unless it is so or is gone.
  func setOtherName(
    _ name: String, isGiven: Bool, of index: InterfaceIndex) throws(HostNetworkError)
  /// Has an interface take frames of a VLAN.
  func receive(vlan number: UInt16, on link: Link) throws(HostNetworkError) -> VLANReceiveFilter

  // MARK: Ways to other hosts

  /// The addresses of an interface, or of all, at which other hosts may reach this one.
  func underlayAddresses(of index: InterfaceIndex?) throws(HostNetworkError) -> [UnderlayPrefix]
  /// How a frame to an address leaves by an interface; the kernel is made to find and keep the
  /// hardware address.
  func nextHop(
    for address: UnderlayAddress, through index: InterfaceIndex
  ) throws(HostNetworkError) -> NextHopState
  /// How the kernel itself sends packets to an address; nil if it does not.
  func socketRoute(to address: UnderlayAddress) throws(HostNetworkError) -> SocketRoute?
  /// The policies of the host's own IPsec, in the order in which they decide.
  func ipsecPolicies() throws(HostNetworkError) -> [IPsecPolicy]
  /// What a name means, by whatever the host's resolver asks; takes as long as that likes.
  func addresses(ofName name: String) -> [UnderlayAddress]
  /// Has the kernel keep only hardware addresses that are still wanted on an interface, of those
  /// that `nextHop` had it find, in this process or in an earlier one.
  func forgetNeighbours(
    except wanted: Set<UnderlayAddress>, on index: InterfaceIndex?
  ) throws(HostNetworkError)

  // MARK: The host's own interface

  /// Makes the host's own pair, or takes the one that is there.
  func makeHostPair(_ options: HostVethPair.Options) throws(HostNetworkError) -> HostVethPair
  /// Deletes it.
  func removeHostPair() throws(HostNetworkError)
  /// Gives one of the host's own interfaces an address, and tells the segment; nothing happens if
  /// it has it.
  func give(_ address: IPv4Prefix, to link: Link) throws(HostNetworkError)
  /// Takes an address from one of the host's own interfaces, if it has it.
  func take(_ address: IPv4Prefix, from link: Link) throws(HostNetworkError)
  /// Sends test frames out of the host's end; nil if none can be sent.
  func testFrameSender(of pair: HostVethPair) throws(HostNetworkError) -> TestFrameSender?
  /// Listens to who has which address, on an interface.
  func listenToAddresses(on link: Link) throws(HostNetworkError) -> any ARPListener

  // MARK: The resolver

  /// Makes the place at which containers ask for names; nil on a host that has no containers.
  func makeResolverInterface(
    at addresses: IPv4Prefix
  ) throws(HostNetworkError) -> ResolverInterface?
  /// Has the host itself take what is routed to the resolver's address, or no longer; `link` is its
  /// own interface on the overlay.
  func setResolverRoute(
    to address: IPv4Address, on link: Link, exists: Bool) throws(HostNetworkError)

  // MARK: Containers

  /// The IPv4 addresses of all interfaces in the namespace that has a number in this one.
  func addresses(inNamespace number: Int32) throws(HostNetworkError) -> [IPv4Address]
  /// The inode of the network namespace at a path; throws if it is the host's own.
  func containerNamespace(at path: String) throws(HostNetworkError) -> UInt64
  /// The attachments that are there, and what is left of others.
  func attachments() throws(HostNetworkError) -> AttachmentListing
  /// Deletes pairs that were never finished; returns their names.
  func removeUnfinished(of listing: AttachmentListing) throws(HostNetworkError) -> [String]
  /// Makes a container's pair, both ends down.
  func prepare(
    _ specification: AttachSpecification
  ) throws(HostNetworkError) -> any PreparedContainer
  /// Looks at both ends of a container's pair; nil if it changed meanwhile.
  func inspect(_ interface: ContainerInterface) throws(HostNetworkError) -> ContainerLinkState?
  /// Takes note of the container that an awaited interface was moved into.
  func adopt(
    _ interface: ContainerInterface, _ presence: ContainerLinkState.LinkDetails
  ) throws(HostNetworkError) -> ContainerInterface
  /// Whether the container's end was moved while nobody watched.
  func wasMoved(_ interface: ContainerInterface) throws(HostNetworkError) -> Bool
  /// Changes a container's interface and its record.
  func change(
    _ interface: inout ContainerInterface, _ change: ContainerChange
  ) throws(HostNetworkError)
  /// Tells the segment where a container's addresses are: those given, or all.
  func announce(
    _ interface: ContainerInterface, _ addresses: [IPv4Prefix]?
  ) throws(HostNetworkError)
  /// The connections that a container's sockets have.
  func runningConnections(
    of interface: ContainerInterface
  ) throws(HostNetworkError) -> [ExistingConnection]
  /// How a container reaches addresses outside of its subnets.
  func routes(of interface: ContainerInterface) throws(HostNetworkError) -> ContainerRoutes
  /// The addresses, link-local ones included, at which a container is reachable off the overlay.
  ///
  /// Returns nil if the namespace has no interface besides loopback and those in `overlay`.
  func secondaryAddresses(
    inNamespace id: Int32, excluding overlay: [InterfaceIndex]
  ) throws(HostNetworkError) -> [UnderlayAddress]?
  /// Connects to nftables in a container's namespace.
  func netfilter(
    of interface: ContainerInterface
  ) throws(HostNetworkError) -> any ContainerNetfilter
  /// Deletes a container's pair, if it is there.
  func delete(_ interface: ContainerInterface) throws(HostNetworkError)

  // MARK: Ports in shared memory

  /// Listens for clients of memif at a name; an abstract one is in the namespace at a path.
  func listen(at name: String, in namespace: String?) throws(HostNetworkError) -> MemifSocket
  /// Whether the file of a socket is there.
  func hasSocketFile(at path: String) -> Bool
  /// Removes the file of a socket, unless somebody listens there.
  func removeSocketFile(at path: String)
  /// Makes a tap with its address, and sets it up.
  func makeTap(_ options: Tap.Options) throws(HostNetworkError) -> Tap
}

/// What can be changed of a container's interface.
package enum ContainerChange: Equatable, Sendable {
  /// It gets an address.
  case add(IPv4Prefix)
  /// An address is taken away.
  case remove(IPv4Prefix)
  /// Somebody renamed it in the container; the record is to say so.
  case recordName(String)
  /// Somebody took addresses off it; the record is to say so.
  case recordLoss([IPv4Prefix])
  /// It finishes its frames itself (`Offloads`).
  case finishFrames
  /// It leads to these addresses.
  case route(IPv4Prefix)
  /// It has the IPv6 side that follows from its IPv4 side, if the cluster has a prefix.
  case mirror
}

/// A container's pair whose ends are still down.
package protocol PreparedContainer: AnyObject {
  /// The host's end.
  var hostEnd: Link { get }
  /// Sends test frames out of the container's end; nil if none can be sent.
  func testFrameSender() throws(HostNetworkError) -> TestFrameSender?
  /// Configures the container's end and brings both up; if that fails, nothing is left behind.
  func finish() throws(HostNetworkError) -> ContainerInterface
  /// Deletes the pair.
  func discard()
}

/// Asks who has an address on a segment, and hears who says so unasked.
package protocol ARPListener: AnyObject {
  /// The interface on the segment.
  var interface: InterfaceIndex { get }
  /// Asks who has an address.
  func sendQuery(_ address: IPv4Address) throws(HostNetworkError)
  /// What was said since the last call; waits at most so long for the first word.
  func claims(waitingFor milliseconds: Int32) -> Set<ARPClaim>
}

extension ARPMonitor: ARPListener {}

/// The host that this process runs on, as seen from the network namespace of the thread that made
/// this value.
///
/// What is made or changed for containers is made in the calling thread's namespace, which is the
/// same one in a daemon.
package final class KernelHost: HostNetworking {
  private let netlink: Mutex<NetlinkSocket>
  /// Nil on a kernel without IPsec.
  private let xfrm: Mutex<NetlinkSocket?>
  private let queueCounter: QueueCounter
  private let ipv6: ClusterPrefix?

  /// Begins to talk to the kernel; with a prefix each address on the overlay comes with a second.
  package init(ipv6: ClusterPrefix? = nil) throws(HostNetworkError) {
    self.ipv6 = ipv6
    if ipv6 != nil, try Sysctl("net/ipv6/conf/all/forwarding").value() == nil {
      throw .noIPv6
    }
    netlink = Mutex(try NetlinkSocket())
    xfrm = Mutex(try Self.openXfrm())
    queueCounter = try QueueCounter()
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

  package func setOtherName(
    _ name: String, isGiven: Bool, of index: InterfaceIndex
  ) throws(HostNetworkError) {
    try asking { (netlink) throws(HostNetworkError) in
      try netlink.setOtherName(name, isGiven: isGiven, of: index)
    }
  }

  package func nextHop(
    for address: UnderlayAddress, through index: InterfaceIndex
  ) throws(HostNetworkError) -> NextHopState {
    try asking { (netlink) throws(HostNetworkError) in
      try netlink.resolveNextHop(for: address, through: index)
    }
  }

  package func socketRoute(to address: UnderlayAddress) throws(HostNetworkError) -> SocketRoute? {
    try asking { (netlink) throws(HostNetworkError) in try netlink.socketRoute(to: address) }
  }

  package func ipsecPolicies() throws(HostNetworkError) -> [IPsecPolicy] {
    try xfrm.withLock { (xfrm) throws(HostNetworkError) in try xfrm?.ipsecPolicies() ?? [] }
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

  package func give(_ address: IPv4Prefix, to link: Link) throws(HostNetworkError) {
    try asking { (netlink) throws(HostNetworkError) in
      guard try !netlink.addresses(of: link.index).map(\.prefix).contains(address) else { return }
      try netlink.addAddress(address, to: link.index)
    }
    // While the interface is down there is nobody who could hear it.
    if let mac = link.mac {
      try? GratuitousARP.announce(address.address, at: mac, on: link.index)
    }
    try mirror(on: link)
  }

  /// Has the addresses of IPv6 of the host's own interface follow those of IPv4.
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

  package func listenToAddresses(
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
  ) throws(HostNetworkError) -> ResolverInterface? {
    try ResolverInterface(addresses: addresses)
  }

  package func setResolverRoute(
    to address: IPv4Address, on link: Link, exists: Bool
  ) throws(HostNetworkError) {
    try asking { (netlink) throws(HostNetworkError) in
      try ResolverInterface.setHostRoute(to: address, on: link, exists: exists, &netlink)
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

  package func attachments() throws(HostNetworkError) -> AttachmentListing {
    try AttachmentListing.read()
  }

  package func removeUnfinished(
    of listing: AttachmentListing
  ) throws(HostNetworkError) -> [String] {
    try listing.removeUnfinished()
  }

  package func prepare(
    _ specification: AttachSpecification
  ) throws(HostNetworkError) -> any PreparedContainer {
    var specification: AttachSpecification = specification
    if specification.vlan == nil { specification.ipv6 = ipv6 }
    return try KernelPreparedContainer(specification)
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
    _ interface: inout ContainerInterface, _ change: ContainerChange
  ) throws(HostNetworkError) {
    switch change {
    case .add(let prefix): try interface.addAddress(prefix)
    case .remove(let prefix): try interface.removeAddress(prefix)
    case .recordName(let name): try interface.recordName(name)
    case .recordLoss(let addresses): try interface.recordLoss(of: addresses)
    case .finishFrames: try interface.finishFrames()
    case .route(let addresses): try interface.addRoute(to: addresses)
    case .mirror: if let ipv6 { try interface.mirror(in: ipv6) }
    }
  }

  package func announce(
    _ interface: ContainerInterface, _ addresses: [IPv4Prefix]?
  ) throws(HostNetworkError) {
    try interface.announce(addresses, alsoIn: interface.record.vlan == nil ? ipv6 : nil)
  }

  package func runningConnections(
    of interface: ContainerInterface
  ) throws(HostNetworkError) -> [ExistingConnection] { try interface.runningConnections() }

  package func routes(
    of interface: ContainerInterface
  ) throws(HostNetworkError) -> ContainerRoutes { try interface.routes() }

  package func secondaryAddresses(
    inNamespace id: Int32, excluding overlay: [InterfaceIndex]
  ) throws(HostNetworkError) -> [UnderlayAddress]? {
    try asking { (netlink) throws(HostNetworkError) in
      try netlink.secondaryAddresses(inNamespace: id, excluding: overlay)
    }
  }

  package func netfilter(
    of interface: ContainerInterface
  ) throws(HostNetworkError) -> any ContainerNetfilter {
    try interface.ownNamespace().run { () throws(HostNetworkError) in
      try KernelContainerNetfilter()
    }
  }

  package func delete(_ interface: ContainerInterface) throws(HostNetworkError) {
    try interface.detach()
  }

  package func listen(
    at name: String, in namespace: String?
  ) throws(HostNetworkError) -> MemifSocket {
    guard let namespace, MemifSocket.isAbstract(name) else {
      return try MemifSocket(listeningAt: name)
    }
    return try NetworkNamespace(path: namespace).run { () throws(HostNetworkError) in
      try MemifSocket(listeningAt: name)
    }
  }

  package func hasSocketFile(at path: String) -> Bool { MemifSocket.hasFile(at: path) }

  package func removeSocketFile(at path: String) { try? MemifSocket.removeStaleFile(at: path) }

  package func makeTap(_ options: Tap.Options) throws(HostNetworkError) -> Tap { try Tap(options) }
}

/// Holds a pair that only one caller may finish, or discard.
private final class KernelPreparedContainer: PreparedContainer {
  let hostEnd: Link
  private var prepared: PreparedInterface?

  init(_ specification: AttachSpecification) throws(HostNetworkError) {
    // A hardware address is drawn here only for who does not care which it is.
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
