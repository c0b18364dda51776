// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Inet

/// What a container's new interface is to be like.
package struct AttachSpecification: Hashable, Sendable {
  /// The name of a container's interface if nobody asks for another one.
  package static let defaultInterfaceName: String = APIDefaults.interfaceName

  /// The container's network namespace, such as `/run/netns/NAME` or `/proc/PID/ns/net`.
  package var namespacePath: String
  /// The interface's name inside of the container.
  package var interfaceName = AttachSpecification.defaultInterfaceName
  /// Its addresses.
  package var addresses: [IPv4Prefix]
  /// Its hardware address; one is drawn if nil.
  package var mac: MACAddress?
  /// Its MTU, in bytes.
  package var mtu: Int
  /// Queues of each end; as many as there are workers.
  package var queueCount: Int
  /// The name of the host's end.
  package var hostEnd: String
  /// Where the container sends what is for elsewhere; nil: it gets no such route.
  package var gateway: IPv4Address?
  /// Whether somebody else moves the interface into the namespace, and configures it there; until
  /// then it is down, and in this one.
  package var isAwaited = false
  /// Whether it may leave checksums and segments to whoever takes its frames (`Offloads`).
  package var keepsOffloads: Bool = false
  /// As in `AttachmentRecord`.
  package var isIsolated: Bool?
  /// As in `AttachmentRecord`.
  package var vlan: VLAN?
  /// Whether the container sends multicast by it, unless it has another interface for that.
  package var hasMulticastRoute: Bool = true
  /// As in `AttachmentRecord`; if it is `namespacePath` as well, there is no container.
  package var memif: String?
  /// As in `AttachmentRecord`; then there is no container.
  package var isDPDK: Bool = false
  /// As in `AttachmentRecord`.
  package var isConfigured: Bool = false

  /// How fast the container may receive and send; nil: without a limit.
  package var bandwidth: Bandwidth?

  /// Nil: it gets no addresses of IPv6.
  package var ipv6: ClusterPrefix?

  /// Whether there is a container.
  var hasNamespace: Bool { memif != namespacePath && !isDPDK }

  /// Describes an interface of a container.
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

/// A container on the switch: a veth pair whose one end is inside, and whose other end is a port.
///
/// The value holds no descriptor and keeps no namespace alive: when the container ends, the kernel
/// removes the pair. Each change of the interface opens the namespace anew and makes sure it is
/// still the one of the attachment.
///
/// The pair of a memif port stays down. It holds the record, ends with the container, and shows the
/// container its addresses, which memif cannot tell. Without a container both ends are on the host.
package struct ContainerInterface: Hashable, Sendable {
  /// The name of the host's end, as it was found last.
  package private(set) var hostEnd: String
  /// The number of the host's end.
  package let hostEndIndex: InterfaceIndex
  /// What the host's end says of the attachment.
  package internal(set) var record: AttachmentRecord

  /// Where the container's end is; nil if the kernel does not say.
  package let peer: Peer?

  /// Where the other end of the pair is, in terms of this namespace.
  package struct Peer: Hashable, Sendable {
    /// The interface's number in its own namespace.
    package let index: InterfaceIndex
    /// This namespace's number for the other one; nil if it is this one.
    package let namespace: Int32?

    /// Names the other end.
    package init(index: InterfaceIndex, namespace: Int32?) {
      self.index = index
      self.namespace = namespace
    }
  }

  init(hostEnd: Link, record: AttachmentRecord) {
    self.hostEnd = hostEnd.name
    hostEndIndex = hostEnd.index
    peer = hostEnd.peer
    self.record = record
  }

  /// Gives the container one more address; nothing happens if it has it already.
  ///
  /// The record comes first: if we are killed in between it names an address that is not there, and
  /// a look at the container shows that.
  package mutating func addAddress(_ prefix: IPv4Prefix) throws(HostNetworkError) {
    guard !record.addresses.contains(prefix) else { return }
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

  /// Takes an address away; false if the container does not have it.
  @discardableResult
  package mutating func removeAddress(_ prefix: IPv4Prefix) throws(HostNetworkError) -> Bool {
    guard record.addresses.contains(prefix) else { return false }
    try inside { (netlink, link) throws(HostNetworkError) in
      try netlink.removeAddress(prefix, from: link.index)
    }
    try remember { $0.addresses.removeAll { $0 == prefix } }
    return true
  }

  /// Somebody gave the host's end another name.
  package mutating func recordHostEnd(_ name: String) { hostEnd = name }

  /// Somebody gave the container's end another name; throws if that is none the record can keep.
  package mutating func recordName(_ name: String) throws(HostNetworkError) {
    try checkInterfaceName(name)
    try remember { $0.containerInterface = name }
  }

  /// Somebody took addresses off the container's end.
  package mutating func recordLoss(of addresses: [IPv4Prefix]) throws(HostNetworkError) {
    try remember { $0.addresses.removeAll(where: addresses.contains) }
  }

  /// Tells the segment where addresses are: those given, or all of the container's.
  package func announce(
    _ prefixes: [IPv4Prefix]? = nil, alsoIn ipv6: ClusterPrefix? = nil
  ) throws(HostNetworkError) {
    // Only the client sends frames of a port in shared memory.
    guard record.isVeth else { return }
    let prefixes = prefixes ?? record.addresses
    let mac = record.mac
    try inside { (_, link) throws(HostNetworkError) in
      for prefix in prefixes {
        // Somebody inside may have given it another hardware address.
        try GratuitousARP.announce(prefix.address, at: link.mac ?? mac, on: link.index)
        guard let other: IPv6Address = ipv6?.address(of: prefix.address) else { continue }
        try GratuitousARP.announce(other, at: link.mac ?? mac, on: link.index)
      }
    }
  }

  /// Has the container's addresses and default route of IPv6 follow those of IPv4.
  package func mirror(in prefix: ClusterPrefix) throws(HostNetworkError) {
    guard record.isVeth, record.vlan == nil, !record.isAwaited else { return }
    let addresses: [IPv4Prefix] = record.addresses
    try inside { (netlink, link) throws(HostNetworkError) in
      try netlink.mirror(addresses, on: link, in: prefix)
      guard link.isUp else { return }
      let gateway: IPv4Address? = try netlink.gateway(to: .faraway, through: link.index)
      try netlink.mirror(gateway: gateway, of: addresses, on: link, in: prefix)
    }
  }

  /// Has the container finish its frames itself, as a new one does (`Offloads`): an earlier version
  /// may have attached it.
  package func finishFrames() throws(HostNetworkError) {
    try inside { (_, link) throws(HostNetworkError) in
      try Offloads().finishFrames(of: link.name)
    }
  }

  /// Has the container reach addresses by this interface, unless it has another route there.
  package func addRoute(to addresses: IPv4Prefix) throws(HostNetworkError) {
    try inside { (netlink, link) throws(HostNetworkError) in
      try netlink.appendRoute(to: addresses, through: link.index)
    }
  }

  /// Takes note of the container that the interface was moved into by somebody else.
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
      let settings = PreparedInterface.settings(of: name, on: record.vlan)
      try? namespace.run { () throws(HostNetworkError) in
        for (setting, value) in settings {
          try Sysctl(setting).set(value)
        }
      }
      // Docker gives an interface only one.
      let missing: [IPv4Prefix] = record.addresses.dropFirst().filter { !addresses.contains($0) }
      if !missing.isEmpty {
        try namespace.run { () throws(HostNetworkError) in
          var inside = try NetlinkSocket()
          for prefix in missing { try inside.addAddress(prefix, to: presence.containerEnd.index) }
        }
        addresses += missing
      }
    }
    let record = AttachmentRecord(
      containerInterface: name, mac: presence.containerEnd.mac ?? record.mac,
      addresses: addresses, namespaceInode: inode, namespacePath: record.namespacePath,
      isIsolated: record.isIsolated, vlan: record.vlan)
    try netlink.write(record, to: hostEndIndex)
    return ContainerInterface(hostEnd: presence.hostEnd, record: record)
  }

  /// Deletes the pair, whatever its host end is called; false if it is gone.
  @discardableResult
  package func detach() throws(HostNetworkError) -> Bool {
    var netlink = try NetlinkSocket()
    guard let link = try netlink.link(at: hostEndIndex), isHostEnd(link) else { return false }
    return try netlink.deleteLink(link.index)
  }

  /// Whether an interface of the host end's number is the host end.
  ///
  /// The alias or the other end tells, should somebody have changed one of them.
  private func isHostEnd(_ link: Link) -> Bool {
    guard link.kind == "veth" else { return false }
    if let alias = link.alias, alias == (try? record.encoded()) { return true }
    return peer != nil && link.peer == peer
  }

  /// Changes the record here and in the kernel, or nowhere.
  private mutating func remember(
    _ change: (inout AttachmentRecord) -> Void
  ) throws(HostNetworkError) {
    var changed = record
    change(&changed)
    var netlink = try NetlinkSocket()
    try netlink.write(changed, to: hostEndIndex)
    record = changed
  }

  /// The container's namespace, if its path still leads there.
  func ownNamespace() throws(HostNetworkError) -> NetworkNamespace {
    let namespace = try NetworkNamespace(path: record.namespacePath)
    guard namespace.identity.inode == record.namespaceInode else {
      throw .namespaceReplaced(
        path: record.namespacePath, recorded: record.namespaceInode,
        found: namespace.identity.inode)
    }
    return namespace
  }

  /// Works on the container's end, in the container, if there is one.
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
  /// Where the other end of a veth is.
  var peer: ContainerInterface.Peer? {
    peerIndex.map { ContainerInterface.Peer(index: $0, namespace: peerNamespace) }
  }
}

extension MACAddress {
  /// Draws a locally administered unicast address (IEEE 802-2014, clause 8.2.2).
  package static func randomStation(
    using generator: inout some RandomNumberGenerator
  ) -> MACAddress {
    localStation(generator.next())
  }

  /// Makes such an address of a text, the same one each time (FNV-1a).
  package static func station(derivedFrom text: String) -> MACAddress {
    let hash: UInt64 = text.stableHash
    return localStation(hash ^ hash >> 48)
  }

  /// Makes a number such an address.
  static func localStation(_ bits: UInt64) -> MACAddress {
    MACAddress(bits: bits & ~0x0100_0000_0000 | 0x0200_0000_0000)
  }
}

extension String {
  /// FNV-1a of its UTF-8, which unlike `hashValue` is the same in every process.
  var stableHash: UInt64 {
    utf8.reduce(0xCBF2_9CE4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01B3 }
  }
}
