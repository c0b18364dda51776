// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The veth pair that connects the host itself to the switch.
package struct HostVethPair: Equatable, Sendable {
  package struct Options: Hashable, Sendable {
    /// The name of the host's end.
    package var name = "weft0"
    /// The name of the data plane's end.
    package var switchEnd = "weft0-sw"
    /// The queues of each end, one per worker.
    package var queueCount: Int
    package var mtu: Int
    /// The host end's MAC address. If nil, the existing one is kept or a stable one is derived.
    package var mac: MACAddress?
    /// Whether checksum and segmentation offloads stay enabled (see `EthtoolOffloads`).
    package var keepsOffloads: Bool = false

    package init(queueCount: Int, mtu: Int) {
      self.queueCount = queueCount
      self.mtu = mtu
    }
  }

  /// The alias that marks both ends as Weft's.
  package static let alias = "weft1 host"

  /// The host's end, which has its overlay addresses.
  package let host: Link
  /// The data plane's end, with ARP and IPv6 disabled.
  package let switchEnd: Link
  /// Whether the pair already existed. A new one has no addresses.
  package let wasReused: Bool

  /// Creates the pair, or reuses an existing one with the right queue count.
  ///
  /// Interfaces that Weft does not own are never modified. The host end keeps its MAC address even
  /// when recreated (`StableMACAddress`), because neighbours have cached it.
  package static func create(_ wanted: Options) throws(HostNetworkError) -> HostVethPair {
    var netlink = try NetlinkSocket()
    var options = wanted
    let former = try netlink.link(named: options.name).flatMap(\.mac)
    let wasReused = try clear(options, &netlink)
    if !wasReused, options.mac == nil {
      options.mac = former
      if former == nil {
        options.mac = StableMACAddress.find(among: try netlink.links(), for: options.name)
      }
    }
    if !wasReused { try make(options, &netlink) }
    do throws(HostNetworkError) {
      return try configure(options, wasReused: wasReused, &netlink)
    } catch {
      if !wasReused, let link = try? netlink.link(named: options.name) {
        _ = try? netlink.deleteLink(link.index)
      }
      throw error
    }
  }

  /// Deletes the pair. Returns false if Weft owns no interface of that name.
  @discardableResult
  package static func remove(named name: String = "weft0") throws(HostNetworkError) -> Bool {
    var netlink = try NetlinkSocket()
    guard let link = try netlink.link(named: name), isOurs(link) else { return false }
    return try netlink.deleteLink(link.index)
  }

  private static func isOurs(_ link: Link) -> Bool {
    link.kind == "veth" && link.alias == alias
  }

  /// Whether the links form Weft's pair. An alias may be missing after a crash during creation.
  private static func isOurs(_ host: Link, _ switchEnd: Link) -> Bool {
    host.peerIndex == switchEnd.index && host.peerNamespace == nil
      && [host, switchEnd].allSatisfy {
        $0.kind == "veth" && ($0.alias == nil || $0.alias == alias)
      }
  }

  /// Returns whether the existing pair is reusable, and deletes it if not.
  private static func clear(
    _ options: Options, _ netlink: inout NetlinkSocket
  ) throws(HostNetworkError) -> Bool {
    let host = try netlink.link(named: options.name)
    let switchEnd = try netlink.link(named: options.switchEnd)
    let found = [host, switchEnd].compactMap(\.self)
    if let host, let switchEnd, isOurs(host, switchEnd) {
      let fits = found.allSatisfy {
        $0.transmitQueueCount == options.queueCount && $0.receiveQueueCount == options.queueCount
      }
      if fits { return true }
    } else if let foreign = found.first(where: { !isOurs($0) }) {
      throw .interfaceExists(name: foreign.name, place: "this network namespace")
    }
    for link in found { try netlink.deleteLink(link.index) }
    return false
  }

  private static func make(
    _ options: Options, _ netlink: inout NetlinkSocket
  ) throws(HostNetworkError) {
    var veth = VethOptions(name: options.name, peerName: options.switchEnd)
    veth.queueCount = options.queueCount
    veth.mtu = options.mtu
    veth.mac = options.mac
    veth.alias = alias
    _ = try netlink.createVethPair(veth)
  }

  private static func configure(
    _ options: Options, wasReused: Bool, _ netlink: inout NetlinkSocket
  ) throws(HostNetworkError) -> HostVethPair {
    let host = try netlink.existingLink(named: options.name)
    let switchEnd = try netlink.existingLink(named: options.switchEnd)
    try netlink.silence(switchEnd)
    if options.keepsOffloads, wasReused {
      // Undo the AF_XDP setup of a previous daemon.
      try netlink.removeProgram(of: switchEnd)
      try EthtoolOffloads().enableOffloads(at: options.name)
    }
    // VLAN offloads stay off, because tagged frames always go to the workers.
    try EthtoolOffloads().disableOffloads(of: options.name) {
      options.keepsOffloads && !$0.contains("-vlan-")
    }
    var changes = LinkChanges(isUp: true, mtu: options.mtu, alias: alias)
    try netlink.change(switchEnd.index, changes)
    if options.mac != host.mac { changes.mac = options.mac }
    try netlink.change(host.index, changes)
    return HostVethPair(
      host: try netlink.existingLink(named: options.name),
      switchEnd: try netlink.existingLink(named: options.switchEnd), wasReused: wasReused)
  }
}
