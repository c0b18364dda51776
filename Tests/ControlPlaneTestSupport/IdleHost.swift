// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import HostNetwork
package import Inet

/// A host without interfaces, on which nothing happens, for tests to replace a part of.
package protocol IdleHost: HostNetworking {}

extension IdleHost {
  private var absent: HostNetworkError { .noReply(call: "a host that is not there") }

  package func link(named name: String) throws(HostNetworkError) -> Link? { nil }
  package func link(at index: InterfaceIndex) throws(HostNetworkError) -> Link? { nil }
  package func addresses(of index: InterfaceIndex?) throws(HostNetworkError) -> [IPv4Prefix] { [] }
  package func addressesByInterface() throws(HostNetworkError) -> [String: [UnderlayAddress]] {
    [:]
  }
  package func underlayAddresses(
    of index: InterfaceIndex?
  ) throws(HostNetworkError) -> [UnderlayPrefix] {
    try addresses(of: index).map(UnderlayPrefix.init)
  }
  package func setGatewayRoutes(
    _ routes: [GatewayRoute], through index: InterfaceIndex
  ) throws(HostNetworkError) {}
  package func interface(
    overriding route: GatewayRoute, through index: InterfaceIndex
  ) throws(HostNetworkError) -> Link? { nil }
  package func queues(of link: Link) throws(HostNetworkError) -> QueueCounts {
    QueueCounts(receive: 1, transmit: 1)
  }
  package func shapers() throws(HostNetworkError) -> [InterfaceIndex: String] { [:] }
  package func setAltName(
    _ name: String, isGiven: Bool, of index: InterfaceIndex
  ) throws(HostNetworkError) {}
  package func receive(vlan: UInt16, on link: Link) throws(HostNetworkError) -> VLANReceiveFilter {
    throw absent
  }
  package func nextHop(
    for address: UnderlayAddress, through index: InterfaceIndex
  ) throws(HostNetworkError) -> NextHopState { .unresolved(.noRoute) }
  package func uplinks(to address: UnderlayAddress) throws(HostNetworkError) -> [Link] { [] }
  package func socketRoute(to address: UnderlayAddress) throws(HostNetworkError) -> SocketRoute? {
    nil
  }
  package func routes(
    overlapping subnets: [IPv4Prefix]
  ) throws(HostNetworkError) -> [IPv4Prefix: String] { [:] }
  package func ipsecPolicies() throws(HostNetworkError) -> [IPsecPolicy] { [] }
  package func usedUDPPorts() -> Set<UInt16> { [] }
  package func addresses(ofName name: String) -> [UnderlayAddress] { [] }
  package func forgetNeighbours(
    except wanted: Set<UnderlayAddress>, on index: InterfaceIndex?
  ) throws(HostNetworkError) {}
  package func makeHostPair(
    _ options: HostVethPair.Options
  ) throws(HostNetworkError) -> HostVethPair {
    throw absent
  }
  package func runningConnections(
    of interface: ContainerInterface
  ) throws(HostNetworkError) -> [ExistingConnection] { [] }
  package func redirections() throws(HostNetworkError) -> [ConnectionKey: SocketAddress] { [:] }
  package func routes(
    of interface: ContainerInterface
  ) throws(HostNetworkError) -> DefaultRouteRole { DefaultRouteRole() }
  package func routeReplies(
    through interfaces: [ContainerInterface], isOn: Bool
  ) throws(HostNetworkError) -> ReplyRoutes? { nil }
  package func secondaryLinks(
    inNamespace id: Int32, excluding weft: [InterfaceIndex]
  ) throws(HostNetworkError) -> SecondaryLinks { SecondaryLinks() }
  package func netfilter(
    in namespace: NamespaceReference
  ) throws(HostNetworkError) -> any ContainerNetfilter { throw absent }
  package func hostEndNetfilter() throws(HostNetworkError) -> any HostEndNetfilter { throw absent }
  package func dnsFallback() throws(HostNetworkError) -> any DNSFallbackHost { throw absent }
  package func removeHostPair() throws(HostNetworkError) {}
  package func give(
    _ address: IPv4Prefix, to link: Link, isFallback: Bool
  ) throws(HostNetworkError) {}
  package func take(_ address: IPv4Prefix, from link: Link) throws(HostNetworkError) {}
  package func testFrameSender(of pair: HostVethPair) throws(HostNetworkError) -> TestFrameSender? {
    nil
  }
  package func groups(of link: Link) throws(HostNetworkError) -> Set<UnderlayAddress> { [] }
  package func groups(
    of interface: ContainerInterface
  ) throws(HostNetworkError) -> Set<UnderlayAddress> { [] }
  package func neighbourTables() -> [NeighbourTableUsage] { [] }
  package func openARPListener(on link: Link) throws(HostNetworkError) -> any ARPListener {
    throw absent
  }
  package func makeResolverInterface(
    at addresses: IPv4Prefix
  ) throws(HostNetworkError) -> DNSMacvlanInterface? { nil }
  package func setResolverRoute(
    to address: IPv4Address, on link: Link, exists: Bool
  ) throws(HostNetworkError) {}
  package func addresses(inNamespace number: Int32) throws(HostNetworkError) -> [IPv4Address] { [] }
  package func containerNamespace(at path: String) throws(HostNetworkError) -> UInt64 {
    throw absent
  }
  package func attachments() throws(HostNetworkError) -> RecoveredAttachments {
    RecoveredAttachments([])
  }
  package func removeUnfinished(
    of listing: RecoveredAttachments
  ) throws(HostNetworkError) -> [String] { [] }
  package func prepare(
    _ specification: AttachSpecification
  ) throws(HostNetworkError) -> any PreparedContainerVeth { throw absent }
  package func inspect(
    _ interface: ContainerInterface
  ) throws(HostNetworkError) -> ContainerLinkState? {
    .gone
  }
  package func adopt(
    _ interface: ContainerInterface, _ presence: ContainerLinkState.LinkDetails
  ) throws(HostNetworkError) -> ContainerInterface { interface }
  package func wasMoved(_ interface: ContainerInterface) throws(HostNetworkError) -> Bool { false }
  package func change(
    _ interface: inout ContainerInterface, _ change: ContainerInterfaceChange
  ) throws(HostNetworkError) {}
  package func announce(_ interface: ContainerInterface) throws(HostNetworkError) {}
  package func delete(_ interface: ContainerInterface) throws(HostNetworkError) {}
  package func listen(
    at name: String, in namespace: String?
  ) throws(HostNetworkError) -> MemifSocket { throw absent }
  package func hasSocketFile(at path: String) -> Bool { false }
  package func removeSocketFile(at path: String) {}
  package func makeTap(_ options: Tap.Options) throws(HostNetworkError) -> Tap { throw absent }
}

package struct EmptyHost: IdleHost {
  package init() {}
}
