// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Inet
internal import Posix

/// A container's veth pair that has been created with both ends down.
///
/// The caller opens the data plane port before `finish()` brings the ends up, so the host stack
/// never receives the container's frames. The alias is written last: a pair without one is
/// incomplete and is deleted by `RecoveredAttachments.removeUnfinished`.
package struct PreparedInterface: ~Copyable {
  package let hostEnd: Link
  let record: AttachmentRecord
  let namespace: NetworkNamespace
  private let specification: AttachSpecification

  /// Creates the veth pair, and leaves nothing behind on failure.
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
    (record.isDPDK, record.isNamedByDocker) = (specification.isDPDK, specification.isNamedByDocker)
    record.vhostOptions = specification.vhostOptions
    // Check that the record fits the alias before creating anything.
    _ = try record.encoded()
    if !isHere { try Self.rejectDuplicateAddresses(specification, in: namespace) }
    hostEnd = try Self.makePair(specification, mac, namespace)
    self.record = record
    self.namespace = namespace
    self.specification = specification
  }

  /// Throws if another interface, except loopback, has one of the addresses, which would break
  /// connectivity.
  private static func rejectDuplicateAddresses(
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
    options.peerGSOSegmentCountMax = specification.gsoSegmentCountMax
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

  /// Configures the container end and brings both ends up. Deletes the pair on failure.
  ///
  /// The multicast route is added last, because containers wait for it as a readiness signal. A
  /// memif port's ends stay down.
  package consuming func finish() throws(HostNetworkError) -> ContainerInterface {
    let (hostEnd, record, specification) = (hostEnd, record, specification)
    var netlink = try NetlinkSocket()
    do throws(HostNetworkError) {
      if record.isVeth {
        try netlink.change(hostEnd.index, .up)
        try namespace.run { () throws(HostNetworkError) in
          // VLAN offloads stay off, because tagged frames always go to the workers.
          try EthtoolOffloads().disableOffloads(of: record.containerInterface) {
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

  /// Deletes the pair, ignoring errors because the caller is already handling one.
  package consuming func discard() {
    guard var netlink = try? NetlinkSocket() else { return }
    _ = try? netlink.deleteLink(hostEnd.index)
  }

  /// Assigns a memif port's addresses for its client to read. Runs in the container's namespace.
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
    try applySysctls(to: name, on: record.vlan)
    for prefix in record.addresses {
      try netlink.addAddress(prefix, to: link.index)
    }
    if let ipv6 = specification.ipv6 {
      try netlink.mirror(record.addresses, on: link, in: ipv6)
      try netlink.setLinkLocalAddress(for: record.addresses, on: link)
    }
    if let bandwidth = specification.bandwidth {
      try netlink.limit(link, to: bandwidth, for: .request)
    }
    try netlink.change(link.index, .up)
    if let gateway = specification.gateway, let all = IPv4Prefix(IPv4Address(bits: 0), length: 0) {
      // A gateway outside the container's subnets needs an on-link route.
      let isNear = record.addresses.contains { $0.contains(gateway) }
      if !isNear { try netlink.addRoute(IPv4Prefix(gateway, clamping: 32), through: link.index) }
      // Add it even if another network has the default route, as that may be detached later.
      try netlink.addRoute(all, through: link.index, gateway: gateway, isFallback: true)
      if let ipv6 = specification.ipv6 {
        try netlink.mirror(gateway: gateway, of: record.addresses, on: link, in: ipv6)
      }
    }
    if specification.hasMulticastRoute { try netlink.addMulticastRoute(through: link.index) }
    if specification.hasMulticastRoute, record.isNamedByDocker {
      try netlink.addRoute(IPv4Prefix(IPv4Address(bits: .max), clamping: 32), through: link.index)
    }
  }

  /// Sets the sysctls of the container end. Neighbour entries expire within seconds because
  /// addresses move between hosts, router advertisements are ignored on the overlay, and removing a
  /// primary address keeps the secondary ones.
  static func applySysctls(to name: String, on vlan: VLAN?) throws(HostNetworkError) {
    try Sysctl("net/ipv6/conf/\(name)/accept_ra").set(vlan == nil ? "0" : "1")
    let values: KeyValuePairs<String, String> = [
      "conf/\(name)/promote_secondaries": "1",
      "neigh/\(name)/base_reachable_time_ms": "5000",
      "neigh/\(name)/delay_first_probe_time": "2",
      "neigh/\(name)/ucast_solicit": "1",
      // Traffic continues during these probes, and after a weftd crash the fast path answers the
      // last.
      "neigh/\(name)/mcast_resolicit": "2",
    ]
    try Sysctl.set(values, in: "net/ipv4")
  }
}

extension NetlinkSocket {
  /// Adds a route for 224.0.0.0/4, unless one exists.
  mutating func addMulticastRoute(through index: InterfaceIndex) throws(HostNetworkError) {
    try addRoute(IPv4Prefix(IPv4Address(bits: 0xE000_0000), clamping: 4), through: index)
  }

  /// Stores an attachment record as the alias of the host-side veth.
  mutating func write(
    _ record: AttachmentRecord, to hostEnd: InterfaceIndex
  ) throws(HostNetworkError) {
    try change(hostEnd, LinkChanges(alias: try record.encoded()))
  }
}
