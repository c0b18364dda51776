// SPDX-License-Identifier: Apache-2.0

import ControlPlaneTestSupport
import Forwarding
import Inet

@testable import HostNetwork

/// Simulated kernel networking: the underlay interface and the veth pairs of the host and its
/// containers.
///
/// Outlives the daemon. The simulation is single-threaded, so no locks are needed.
final class SimulatedHost: IdleHost, @unchecked Sendable {
  private struct Pair {
    let container: Int
    var hostEnd: SimulatedInterface
    var containerEnd: SimulatedInterface
    var record: AttachmentRecord
  }

  static let underlayName = "eth0"
  private static let underlayIndex: Int32 = 2

  let address: IPv4Prefix
  private let underlayQueueCount: Int
  private var pairQueueCount = 1
  /// Containers whose namespaces are here.
  var containers: Set<Int> = []
  /// The containers whose namespace has the path that a runtime gives it.
  var runtimePaths: [String: Int] = [:]
  /// The multicast groups of each container.
  var groups: [Int: Set<IPv4Address>] = [:]
  /// Keyed by the host end's interface index.
  private var pairs: [Int32: Pair] = [:]
  private var ownPair: HostVethPair?
  /// The addresses of weft0.
  private var overlayAddresses: [IPv4Prefix] = []
  private var lastIndex: Int32 = 4
  /// Addresses for which neighbour resolution has started.
  private var asked: Set<UnderlayAddress> = []
  /// Sends a gratuitous ARP from the given container.
  private let announce: (Int) -> Void

  init(
    address: IPv4Prefix, underlayQueueCount: Int, announce: @escaping (Int) -> Void
  ) {
    self.address = address
    self.underlayQueueCount = underlayQueueCount
    self.announce = announce
  }

  static func path(of container: Int) -> String { "/run/netns/c\(container)" }

  private static func mac(of address: UnderlayAddress) -> MACAddress {
    MACAddress(bits: 0x0200_0000_0000 | UInt64(address.digest))
  }

  private var underlay: SimulatedInterface {
    SimulatedInterface(
      index: Self.underlayIndex, name: Self.underlayName, mac: Self.mac(of: .init(address.address)))
  }

  // MARK: Containers

  func container(behind index: Int32) -> Int? { pairs[index]?.container }

  /// Returns the interface index of the host end of a container's veth pair.
  func interface(of container: Int) -> Int32? {
    pairs.first { $0.value.container == container }?.key
  }

  /// Removes a container and its veth pair, and returns the kernel notification.
  func end(_ container: Int) -> NetworkEvent? {
    containers.remove(container)
    guard let index = interface(of: container), let pair = pairs.removeValue(forKey: index) else {
      return nil
    }
    return .linkRemoved(InterfaceIndex(rawValue: index), name: pair.hostEnd.name)
  }

  private func container(at path: String) -> Int? {
    runtimePaths[path] ?? containers.first { Self.path(of: $0) == path }
  }

  func containerNamespace(at path: String) throws(HostNetworkError) -> UInt64 {
    guard let container = container(at: path) else {
      throw .namespaceMissing(path: path)
    }
    return 4_026_532_000 + UInt64(container)
  }

  func attachments() throws(HostNetworkError) -> RecoveredAttachments {
    var links: [Link] = []
    for (_, pair) in pairs.sorted(by: { $0.key < $1.key }) { links.append(try pair.hostEnd.link) }
    return RecoveredAttachments(links)
  }

  func prepare(
    _ specification: AttachSpecification
  ) throws(HostNetworkError) -> any PreparedContainerVeth {
    let path = specification.namespacePath
    let inode = try containerNamespace(at: path)
    guard let container = container(at: path),
      let mac = specification.mac
    else { throw .namespaceMissing(path: path) }
    pairQueueCount = specification.queueCount
    lastIndex += 1
    let record = AttachmentRecord(
      containerInterface: specification.interfaceName, mac: mac,
      addresses: specification.addresses, namespaceInode: inode, namespacePath: path,
      isIsolated: specification.isIsolated)
    let namespace = Int32(container)
    let hostEnd = SimulatedInterface(
      index: lastIndex, name: specification.hostEnd, kind: "veth",
      mac: MACAddress(bits: 0x0600_0000_0000 | UInt64(lastIndex)), mtu: specification.mtu,
      isUp: false,
      peer: ContainerInterface.Peer(index: InterfaceIndex(rawValue: 2), namespace: namespace))
    let containerEnd = SimulatedInterface(
      index: 2, name: specification.interfaceName, kind: "veth", mac: mac, mtu: specification.mtu,
      isUp: false)
    pairs[lastIndex] = Pair(
      container: container, hostEnd: hostEnd, containerEnd: containerEnd, record: record)
    return PlayedPreparation(hostEnd: try hostEnd.link, of: self)
  }

  /// Brings both ends of a pair up.
  fileprivate func finish(_ hostEnd: Link) throws(HostNetworkError) -> ContainerInterface {
    guard var pair = pairs[hostEnd.index.rawValue] else {
      throw .interfaceMissing(name: hostEnd.name)
    }
    pair.hostEnd.isUp = true
    pair.containerEnd.isUp = true
    pair.hostEnd.alias = try pair.record.encoded()
    pairs[hostEnd.index.rawValue] = pair
    return ContainerInterface(hostEnd: try pair.hostEnd.link, record: pair.record)
  }

  fileprivate func remove(_ index: InterfaceIndex) { pairs[index.rawValue] = nil }

  func inspect(_ interface: ContainerInterface) throws(HostNetworkError) -> ContainerLinkState? {
    guard let pair = pairs[interface.hostEndIndex.rawValue] else { return .gone }
    return .present(
      ContainerLinkState.LinkDetails(
        hostEnd: try pair.hostEnd.link, containerEnd: try pair.containerEnd.link,
        addresses: pair.record.addresses))
  }

  func groups(of interface: ContainerInterface) throws(HostNetworkError) -> Set<UnderlayAddress> {
    let joined = container(behind: interface.hostEndIndex.rawValue).flatMap { groups[$0] }
    return Set((joined ?? []).map { UnderlayAddress($0) })
  }

  func announce(_ interface: ContainerInterface) throws(HostNetworkError) {
    if let container = container(behind: interface.hostEndIndex.rawValue) { announce(container) }
  }

  func delete(_ interface: ContainerInterface) throws(HostNetworkError) {
    remove(interface.hostEndIndex)
  }

  // MARK: Interfaces and routes

  func link(named name: String) throws(HostNetworkError) -> Link? {
    if name == Self.underlayName { return try underlay.link }
    return try pairs.values.first { $0.hostEnd.name == name }?.hostEnd.link
  }

  func setAltName(
    _ name: String, isGiven: Bool, of index: InterfaceIndex
  ) throws(HostNetworkError) {
    pairs[index.rawValue]?.hostEnd.otherNames.remove(name)
    if isGiven { pairs[index.rawValue]?.hostEnd.otherNames.insert(name) }
  }

  func link(at index: InterfaceIndex) throws(HostNetworkError) -> Link? {
    if let ownPair {
      for end in [ownPair.host, ownPair.switchEnd] where end.index == index { return end }
    }
    return index.rawValue == Self.underlayIndex ? try underlay.link : nil
  }

  func addresses(of index: InterfaceIndex?) throws(HostNetworkError) -> [IPv4Prefix] {
    if let index, index == ownPair?.host.index { return overlayAddresses }
    return index == nil || index?.rawValue == Self.underlayIndex ? [address] : []
  }

  func give(_ address: IPv4Prefix, to link: Link, isFallback: Bool) throws(HostNetworkError) {
    overlayAddresses.append(address)
  }

  func take(_ address: IPv4Prefix, from link: Link) throws(HostNetworkError) {
    overlayAddresses.removeAll { $0 == address }
  }

  func queues(of link: Link) throws(HostNetworkError) -> QueueCounts {
    let count = link.index.rawValue == Self.underlayIndex ? underlayQueueCount : pairQueueCount
    return QueueCounts(receive: count, transmit: count)
  }

  /// The first lookup of an address is unresolved, as with ARP.
  func nextHop(
    for address: UnderlayAddress, through index: InterfaceIndex
  ) throws(HostNetworkError) -> NextHopState {
    guard !asked.insert(address).inserted else { return .unresolved(.resolving(address)) }
    return .resolved(
      NextHop(
        interface: index, sourceAddress: UnderlayAddress(self.address.address),
        sourceMAC: Self.mac(of: .init(self.address.address)), neighbour: address,
        destinationMAC: Self.mac(of: address), mtu: 1500))
  }

  func makeHostPair(_ options: HostVethPair.Options) throws(HostNetworkError) -> HostVethPair {
    if let ownPair {
      return HostVethPair(host: ownPair.host, switchEnd: ownPair.switchEnd, wasReused: true)
    }
    pairQueueCount = options.queueCount
    let ends = [(Int32(3), options.name), (Int32(4), options.switchEnd)]
    var links: [Link] = []
    for (index, name) in ends {
      let end = SimulatedInterface(
        index: index, name: name, kind: "veth",
        mac: MACAddress(bits: 0x0A00_0000_0000 | UInt64(address.address.bits) << 4 | UInt64(index)),
        mtu: options.mtu, alias: HostVethPair.alias)
      links.append(try end.link)
    }
    let pair = HostVethPair(host: links[0], switchEnd: links[1], wasReused: false)
    ownPair = pair
    return pair
  }

  func removeHostPair() throws(HostNetworkError) { ownPair = nil }
}

/// A container's veth pair before it is brought up.
private final class PlayedPreparation: PreparedContainerVeth {
  let hostEnd: Link
  private let host: SimulatedHost

  init(hostEnd: Link, of host: SimulatedHost) {
    self.hostEnd = hostEnd
    self.host = host
  }

  func testFrameSender() throws(HostNetworkError) -> TestFrameSender? { nil }
  func finish() throws(HostNetworkError) -> ContainerInterface { try host.finish(hostEnd) }
  func discard() { host.remove(hostEnd.index) }
}
