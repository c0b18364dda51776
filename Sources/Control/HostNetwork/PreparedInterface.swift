// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Inet

/// A container's pair that is there and still down on both ends, so that nothing passes yet.
///
/// The host's end is to become a port now: then there is no moment at which the host itself would
/// take a container's frames. `finish()` brings both ends up. The alias comes last: a pair without
/// one is of a start that was cut short, and goes (`AttachmentListing.removeUnfinished`).
package struct PreparedInterface: ~Copyable {
  /// The host's end.
  package let hostEnd: Link
  private let record: AttachmentRecord
  private let namespace: NetworkNamespace
  private let specification: AttachSpecification

  /// Makes the pair; if that fails, nothing is left behind.
  package init(
    _ specification: AttachSpecification, using generator: inout some RandomNumberGenerator
  ) throws(HostNetworkError) {
    let mac = specification.mac ?? .randomStation(using: &generator)
    for prefix in specification.addresses { try checkInterfaceAddress(prefix) }
    let isAwaited = specification.isAwaited
    let hasNamespace = specification.hasNamespace
    let isHere = isAwaited || !hasNamespace
    let namespace = try NetworkNamespace(
      path: isHere ? "/proc/thread-self/ns/net" : specification.namespacePath)
    let isOwn = try namespace.isOwn
    guard isHere || !isOwn else { throw .hostNamespace(path: namespace.path) }
    let inode = hasNamespace ? namespace.identity.inode : AttachmentRecord.noNamespace
    var record = AttachmentRecord(
      containerInterface: specification.interfaceName, mac: mac,
      addresses: specification.addresses,
      namespaceInode: isAwaited ? 0 : inode,
      namespacePath: specification.namespacePath, isIsolated: specification.isIsolated,
      vlan: specification.vlan)
    (record.memif, record.isConfigured) = (specification.memif, specification.isConfigured)
    record.isDPDK = specification.isDPDK
    // Before anything is made: it may be too long.
    _ = try record.encoded()
    if !isHere { try Self.rejectTwice(specification, in: namespace) }
    hostEnd = try Self.makePair(specification, mac, namespace)
    self.record = record
    self.namespace = namespace
    self.specification = specification
  }

  /// The name of the container's end.
  var containerInterface: String { record.containerInterface }

  /// Runs `body` inside of the container's namespace and waits.
  borrowing func visit<Value: Sendable>(
    _ body: @escaping @Sendable () throws(HostNetworkError) -> Value
  ) throws(HostNetworkError) -> Value {
    try namespace.run(body)
  }

  /// With one address on two interfaces a container reaches nobody; loopback has no neighbours.
  private static func rejectTwice(
    _ wanted: AttachSpecification, in namespace: borrowing NetworkNamespace
  ) throws(HostNetworkError) {
    try namespace.run { () throws(HostNetworkError) in
      var netlink = try NetlinkSocket()
      for held in try netlink.addresses()
      where wanted.addresses.contains(where: { $0.address == held.prefix.address }) {
        guard let link = try netlink.link(at: held.interface), !link.isLoopback,
          link.name != wanted.interfaceName
        else { continue }
        throw .addressExists(held.prefix.address, interface: link.name)
      }
    }
  }

  private static func makePair(
    _ specification: AttachSpecification, _ mac: MACAddress,
    _ namespace: borrowing NetworkNamespace
  ) throws(HostNetworkError) -> Link {
    var options = VethOptions(
      name: specification.hostEnd, peerName: specification.interfaceName)
    if !specification.hasNamespace {
      options.peerName = "weftm" + specification.hostEnd.suffix(8)
    }
    options.queueCount = specification.queueCount
    options.mtu = specification.mtu
    options.peerMAC = mac
    var netlink = try NetlinkSocket()
    let hostEnd = try netlink.createVethPair(options, peerIn: namespace)
    do throws(HostNetworkError) {
      try netlink.silence(hostEnd)
    } catch {
      _ = try? netlink.deleteLink(hostEnd.index)
      throw error
    }
    return hostEnd
  }

  /// Configures the container's end and brings both up; whatever fails, nothing is left behind.
  ///
  /// Inside, the multicast route comes last, since containers that wait for their network take it
  /// as the sign that all is done. Both ends of a memif port stay down.
  package consuming func finish() throws(HostNetworkError) -> ContainerInterface {
    let (hostEnd, record, specification) = (hostEnd, record, specification)
    var netlink = try NetlinkSocket()
    do throws(HostNetworkError) {
      if record.isVeth {
        try netlink.change(hostEnd.index, .up)
        try namespace.run { () throws(HostNetworkError) in
          // Tagged frames are the workers' in any case.
          try Offloads().finishFrames(of: record.containerInterface) {
            specification.keepsOffloads && !$0.contains("-vlan-")
          }
          if !record.isAwaited { try Self.configureInside(record, specification) }
        }
      } else if record.hasNamespace {
        try namespace.run { () throws(HostNetworkError) in try Self.showAddresses(of: record) }
      }
      try netlink.write(record, to: hostEnd.index)
    } catch {
      _ = try? netlink.deleteLink(hostEnd.index)
      throw error
    }
    return ContainerInterface(hostEnd: hostEnd, record: record)
  }

  /// Deletes the pair; an error is of no use to who has one already.
  package consuming func discard() {
    guard var netlink = try? NetlinkSocket() else { return }
    _ = try? netlink.deleteLink(hostEnd.index)
  }

  /// Puts a memif port's addresses on the container's end, for its client to read; runs there.
  private static func showAddresses(of record: AttachmentRecord) throws(HostNetworkError) {
    var netlink = try NetlinkSocket()
    let link = try netlink.existingLink(named: record.containerInterface)
    try Sysctl("net/ipv4/conf/\(link.name)/promote_secondaries").set("1")
    for prefix in record.addresses { try netlink.addAddress(prefix, to: link.index) }
  }

  /// Runs in the container's namespace.
  private static func configureInside(
    _ record: AttachmentRecord, _ specification: AttachSpecification
  ) throws(HostNetworkError) {
    let name = record.containerInterface
    var netlink = try NetlinkSocket()
    let link = try netlink.existingLink(named: name)
    for (setting, value) in settings(of: name, on: record.vlan) {
      try Sysctl(setting).set(value)
    }
    for prefix in record.addresses {
      try netlink.addAddress(prefix, to: link.index)
    }
    if let ipv6 = specification.ipv6 { try netlink.mirror(record.addresses, on: link, in: ipv6) }
    if let bandwidth = specification.bandwidth { try netlink.limit(link, to: bandwidth) }
    try netlink.change(link.index, .up)
    if let gateway = specification.gateway, let all = IPv4Prefix(IPv4Address(bits: 0), length: 0) {
      // It may be in another subnet than the container.
      let isNear = record.addresses.contains { $0.contains(gateway) }
      if !isNear { try netlink.addRoute(IPv4Prefix(gateway, clamping: 32), through: link.index) }
      // The container may be taken off the network that has the default route now.
      try netlink.addRoute(all, through: link.index, gateway: gateway, isFallback: true)
      if let ipv6 = specification.ipv6 {
        try netlink.mirror(gateway: gateway, of: record.addresses, on: link, in: ipv6)
      }
    }
    if specification.hasMulticastRoute { try netlink.addMulticastRoute(through: link.index) }
  }

  /// Settings of the container's end: addresses move between hosts, so a neighbour that is gone
  /// must be noticed within seconds; routers of the overlay are none of the container's business;
  /// and removing one address must not take others of its subnet along.
  static func settings(of name: String, on vlan: VLAN?) -> [(String, String)] {
    [
      ("net/ipv6/conf/\(name)/accept_ra", vlan == nil ? "0" : "1"),
      ("net/ipv4/conf/\(name)/promote_secondaries", "1"),
      ("net/ipv4/neigh/\(name)/base_reachable_time_ms", "5000"),
      ("net/ipv4/neigh/\(name)/delay_first_probe_time", "2"),
      ("net/ipv4/neigh/\(name)/ucast_solicit", "1"),
      // Frames go on meanwhile, and after a crash of weftd the kernel's path answers the last one.
      ("net/ipv4/neigh/\(name)/mcast_resolicit", "2"),
    ]
  }
}

extension NetlinkSocket {
  /// Has an interface carry multicast, unless another one does.
  mutating func addMulticastRoute(through index: InterfaceIndex) throws(HostNetworkError) {
    try addRoute(IPv4Prefix(IPv4Address(bits: 0xE000_0000), clamping: 4), through: index)
  }

  /// Makes a record the alias of a pair's host end.
  mutating func write(
    _ record: AttachmentRecord, to hostEnd: InterfaceIndex
  ) throws(HostNetworkError) {
    var changes = LinkChanges()
    changes.alias = try record.encoded()
    try change(hostEnd, changes)
  }
}
