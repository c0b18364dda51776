// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Inet
import Posix

/// The parameters for creating a container interface.
package struct AttachSpecification: Hashable, Sendable {
  package static let defaultInterfaceName: String = APIDefaults.interfaceName

  /// The container's network namespace, such as `/run/netns/NAME` or `/proc/PID/ns/net`.
  package var namespacePath: String
  /// The interface's name inside of the container.
  package var interfaceName = AttachSpecification.defaultInterfaceName
  package var addresses: [IPv4Prefix]
  /// The container's MAC address; random if nil.
  package var mac: MACAddress?
  package var mtu: Int
  /// The queues of each end, one per worker.
  package var queueCount: Int
  /// The name of the host-side veth.
  package var hostEnd: String
  /// The default gateway, or nil for no default route.
  package var gateway: IPv4Address?
  /// Whether the container runtime moves and configures the interface. Until then it stays down in
  /// the host namespace.
  package var isAwaited = false
  /// Whether checksum and segmentation offloads stay enabled (see `EthtoolOffloads`).
  package var keepsOffloads: Bool = false
  /// The most segments in a GSO packet of the container; nil for the kernel's default.
  package var gsoSegmentCountMax: Int?
  /// Whether to restrict the container to its own addresses and subnets; nil for the default.
  package var isIsolated: Bool?
  package var vlan: VLAN?
  /// Whether to add a multicast route, unless the container already has one.
  package var hasMulticastRoute: Bool = true
  /// The memif socket. If it equals `namespacePath`, there is no container.
  package var memif: String?
  /// Whether this is a DPDK device, which has no container.
  package var isDPDK: Bool = false
  /// See `AttachmentRecord.vhostOptions`.
  package var vhostOptions: String?
  /// See `AttachmentRecord.isNamedByDocker`.
  package var isNamedByDocker: Bool = false
  /// Whether the attachment comes from the configuration file.
  package var isConfigured: Bool = false

  /// Ingress and egress rate limits, or nil for none.
  package var bandwidth: Bandwidth?

  /// The prefix from which IPv6 addresses are derived, or nil for IPv4 only.
  package var ipv6: ContainerIPv6Prefix?

  var hasNamespace: Bool { memif != namespacePath && !isDPDK }

  package init(
    namespacePath: String, addresses: [IPv4Prefix], mtu: Int, queueCount: Int, hostEnd: String
  ) {
    self.namespacePath = namespacePath
    self.addresses = addresses
    self.mtu = mtu
    self.queueCount = queueCount
    self.hostEnd = hostEnd
  }
}

/// The veth pair that connects a container to a switch port.
///
/// The value holds no descriptor and does not keep the namespace alive, so the kernel removes the
/// pair when the container exits. Each change reopens the namespace and verifies its identity.
///
/// A memif port's pair stays down. It holds the record, tracks the container's lifetime and shows
/// the container its addresses, which memif cannot convey. Without a container, both ends are on
/// the host.
package struct ContainerInterface: Hashable, Sendable {
  /// The last observed name of the host-side veth.
  package private(set) var hostEnd: String
  package let hostEndIndex: InterfaceIndex
  /// The record stored in the host-side veth's alias.
  package internal(set) var record: AttachmentRecord

  /// The container-side veth, or nil if the kernel does not report it.
  package let peer: Peer?

  /// Identifies a veth's peer, as seen from this namespace.
  package struct Peer: Hashable, Sendable {
    /// The ifindex in the peer's namespace.
    package let index: InterfaceIndex
    /// The peer's netns ID, or nil if it is in this namespace.
    package let namespace: Int32?
  }

  init(hostEnd: Link, record: AttachmentRecord) {
    self.hostEnd = hostEnd.name
    hostEndIndex = hostEnd.index
    peer = hostEnd.peer
    self.record = record
  }

  /// Adds an address to the container, unless it already has it.
  ///
  /// The record is written first. After a crash in between, reconciliation detects the missing
  /// address.
  package mutating func addAddress(_ prefix: IPv4Prefix) throws(HostNetworkError) {
    guard !record.addresses.contains(prefix) else {
      guard record.isVeth, !record.isAwaited else { return }
      return try inside { (netlink, link) throws(HostNetworkError) in
        guard try !netlink.addresses(of: link.index).map(\.prefix).contains(prefix) else { return }
        try netlink.addAddress(prefix, to: link.index)
      }
    }
    try checkInterfaceAddress(prefix)
    let before = record
    try remember { $0.addresses.append(prefix) }
    do {
      try inside { (netlink, link) throws(HostNetworkError) in
        try netlink.addAddress(prefix, to: link.index)
      }
    } catch {
      try? remember { $0 = before }
      throw error
    }
  }

  /// Removes an address. Returns false if the container does not have it.
  @discardableResult
  package mutating func removeAddress(_ prefix: IPv4Prefix) throws(HostNetworkError) -> Bool {
    guard record.addresses.contains(prefix) else { return false }
    try inside { (netlink, link) throws(HostNetworkError) in
      try netlink.removeAddress(prefix, from: link.index)
    }
    try remember { $0.addresses.removeAll { $0 == prefix } }
    return true
  }

  /// Records a rename of the host-side veth.
  package mutating func recordHostEnd(_ name: String) { hostEnd = name }

  /// Records a rename of the container-side veth. Throws if the name cannot be stored.
  package mutating func recordName(_ name: String) throws(HostNetworkError) {
    try checkInterfaceName(name)
    try remember { $0.containerInterface = name }
  }

  /// Records that addresses were removed externally.
  package mutating func recordLoss(of addresses: [IPv4Prefix]) throws(HostNetworkError) {
    try remember { $0.addresses.removeAll(where: addresses.contains) }
  }

  /// Sends gratuitous ARP, and its IPv6 equivalent, for the container's addresses.
  package func announce(alsoIn ipv6: ContainerIPv6Prefix? = nil) throws(HostNetworkError) {
    // On a shared-memory port only the client can send.
    guard record.isVeth else { return }
    let prefixes = record.addresses
    let mac = record.mac
    try inside { (_, link) throws(HostNetworkError) in
      for prefix in prefixes {
        // The container may have changed its MAC address.
        try GratuitousARP.announce(prefix.address, at: link.mac ?? mac, on: link.index)
        guard let other: IPv6Address = ipv6?.address(of: prefix.address) else { continue }
        try GratuitousARP.announce(other, at: link.mac ?? mac, on: link.index)
      }
    }
  }

  /// Derives the container's IPv6 addresses and default route from its IPv4 ones.
  package func mirror(in prefix: ContainerIPv6Prefix) throws(HostNetworkError) {
    guard record.isVeth, record.vlan == nil, !record.isAwaited else { return }
    let addresses: [IPv4Prefix] = record.addresses
    try inside { (netlink, link) throws(HostNetworkError) in
      // The kernel would reset the connections of a network stack that has taken the addresses.
      let isBare: Bool = try netlink.addresses(of: link.index).isEmpty
      guard addresses.isEmpty || !isBare else { return }
      try netlink.mirror(addresses, on: link, in: prefix)
      try netlink.setLinkLocalAddress(for: addresses, on: link)
      guard link.isUp else { return }
      let gateway: IPv4Address? = try netlink.gateway(to: .defaultRouteProbe, through: link.index)
      try netlink.mirror(gateway: gateway, of: addresses, on: link, in: prefix)
    }
  }

  /// Disables the container's TX offloads, which a previous daemon may have left on (see
  /// `EthtoolOffloads`).
  package func disableOffloads() throws(HostNetworkError) {
    try inside { (_, link) throws(HostNetworkError) in
      try EthtoolOffloads().disableOffloads(of: link.name)
    }
  }

  /// Replaces the limits of the label `weft.bandwidth`. Throws if another qdisc is in their place.
  package func limit(to bandwidth: Bandwidth?) throws(HostNetworkError) {
    try inside { (netlink, link) throws(HostNetworkError) in
      try netlink.limit(link, to: bandwidth, for: .label)
    }
  }

  /// Adds a route through this interface. Existing routes to the same prefix take precedence.
  package func addRoute(to addresses: IPv4Prefix) throws(HostNetworkError) {
    try inside { (netlink, link) throws(HostNetworkError) in
      try netlink.appendRoute(to: addresses, through: link.index)
    }
  }

  /// Completes the configuration and the record after the runtime has moved the interface.
  package func arrived(
    _ presence: ContainerLinkState.LinkDetails
  ) throws(HostNetworkError) -> ContainerInterface {
    let name = presence.containerEnd.name
    var netlink = try NetlinkSocket()
    var inode: UInt64 = 1
    var addresses: [IPv4Prefix] = presence.addresses
    if let namespace = try? NetworkNamespace(path: record.namespacePath),
      try netlink.number(of: namespace) == presence.hostEnd.peerNamespace
    {
      inode = namespace.identity.inode
      let vlan: VLAN? = record.vlan
      try? namespace.run { () throws(HostNetworkError) in
        try PreparedInterface.applySysctls(to: name, on: vlan)
      }
      // Docker assigns only the first address.
      let missing: [IPv4Prefix] = record.addresses.dropFirst().filter { !addresses.contains($0) }
      if !missing.isEmpty {
        try namespace.run { () throws(HostNetworkError) in
          var inside = try NetlinkSocket()
          for prefix in missing { try inside.addAddress(prefix, to: presence.containerEnd.index) }
        }
        addresses += missing
      }
    }
    let isNamedByDocker: Bool = record.isNamedByDocker
    var record = AttachmentRecord(
      containerInterface: name, mac: presence.containerEnd.mac ?? record.mac,
      addresses: addresses, namespaceInode: inode, namespacePath: record.namespacePath,
      isIsolated: record.isIsolated, vlan: record.vlan)
    record.isNamedByDocker = isNamedByDocker
    try netlink.write(record, to: hostEndIndex)
    return ContainerInterface(hostEnd: presence.hostEnd, record: record)
  }

  /// Deletes the veth pair, even if renamed. Returns false if it no longer exists.
  @discardableResult
  package func detach() throws(HostNetworkError) -> Bool {
    var netlink = try NetlinkSocket()
    guard let link = try netlink.link(at: hostEndIndex), isHostEnd(link) else { return false }
    return try netlink.deleteLink(link.index)
  }

  /// Like `detach()` for each, in the time that one takes.
  package static func detach(_ interfaces: [ContainerInterface]) throws(HostNetworkError) {
    var netlink = try NetlinkSocket()
    var indices: [InterfaceIndex] = []
    for interface in interfaces {
      guard let link = try netlink.link(at: interface.hostEndIndex), interface.isHostEnd(link)
      else { continue }
      indices.append(link.index)
    }
    try netlink.deleteLinks(indices)
  }

  /// Whether the link with our ifindex is still this attachment's veth.
  ///
  /// A matching alias or peer suffices, in case the other was changed.
  private func isHostEnd(_ link: Link) -> Bool {
    guard link.kind == "veth" else { return false }
    if let alias = link.alias, alias == (try? record.encoded()) { return true }
    return peer != nil && link.peer == peer
  }

  /// Updates the record in the kernel and, on success, in memory.
  private mutating func remember(
    _ change: (inout AttachmentRecord) -> Void
  ) throws(HostNetworkError) {
    var changed = record
    change(&changed)
    var netlink = try NetlinkSocket()
    try netlink.write(changed, to: hostEndIndex)
    record = changed
  }

  /// Opens the container's namespace. Throws if the path now refers to another one.
  func ownNamespace() throws(HostNetworkError) -> NetworkNamespace {
    let namespace = try NetworkNamespace(path: record.namespacePath)
    guard namespace.identity.inode == record.namespaceInode else {
      throw .namespaceReplaced(
        path: record.namespacePath, recorded: record.namespaceInode,
        found: namespace.identity.inode)
    }
    return namespace
  }

  /// Runs `body` on the container-side link inside the container's namespace, if there is one.
  private func inside(
    _ body: @escaping @Sendable (inout NetlinkSocket, Link) throws(HostNetworkError) -> Void
  ) throws(HostNetworkError) {
    guard record.hasNamespace else { return }
    let namespace = try ownNamespace()
    let name = record.containerInterface
    try namespace.run { () throws(HostNetworkError) in
      var netlink = try NetlinkSocket()
      let link = try netlink.existingLink(named: name)
      try body(&netlink, link)
    }
  }
}

extension Link {
  /// The other end of a veth pair.
  var peer: ContainerInterface.Peer? {
    peerIndex.map { ContainerInterface.Peer(index: $0, namespace: peerNamespace) }
  }
}

extension MACAddress {
  /// Returns a random locally administered unicast address (IEEE 802-2014, clause 8.2.2).
  package static func randomStation(
    using generator: inout some RandomNumberGenerator
  ) -> MACAddress {
    localStation(generator.next())
  }

  /// Derives a stable locally administered unicast address from a string (FNV-1a).
  package static func station(derivedFrom text: String) -> MACAddress {
    let hash: UInt64 = text.stableHash
    return localStation(hash ^ hash >> 48)
  }

  /// Sets the locally administered bit and clears the multicast bit.
  static func localStation(_ bits: UInt64) -> MACAddress {
    MACAddress(bits: bits & ~0x0100_0000_0000 | 0x0200_0000_0000)
  }
}

extension String {
  /// The FNV-1a hash of the UTF-8 bytes. Unlike `hashValue`, it is the same in every process.
  var stableHash: UInt64 {
    utf8.reduce(0xCBF2_9CE4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01B3 }
  }
}
