// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet

/// Link attributes to change. Nil fields are left unchanged.
package struct LinkChanges: Equatable, Sendable {
  package var isUp: Bool?
  /// The inverse of IFF_NOARP.
  package var isARPOn: Bool?
  /// The new name. Before Linux 6.2, renaming requires the interface to be down.
  package var name: String?
  package var mtu: Int?
  package var mac: MACAddress?
  /// The new description (IFLA_IFALIAS); an empty string removes it.
  package var alias: String?

  package static let up = LinkChanges(isUp: true)

  package init(
    isUp: Bool? = nil, isARPOn: Bool? = nil, mtu: Int? = nil, mac: MACAddress? = nil,
    alias: String? = nil
  ) {
    self.isUp = isUp
    self.isARPOn = isARPOn
    self.mtu = mtu
    self.mac = mac
    self.alias = alias
  }

  fileprivate func check() throws(HostNetworkError) {
    if let name { try checkInterfaceName(name) }
    if let mtu { try checkRange("MTU", mtu, 68...65535) }
    if let mac, !mac.isStation { throw .invalidMAC(mac) }
    if let alias, alias.utf8.count > CLINUX_ALIAS_LENGTH_MAX {
      throw .aliasTooLong(length: alias.utf8.count, limit: Int(CLINUX_ALIAS_LENGTH_MAX))
    }
  }
}

extension NetlinkSocket {
  package mutating func links(namespace: Int32? = nil) throws(HostNetworkError) -> [Link] {
    var message = NetlinkRequestBuilder(type: RTM_GETLINK, header: ifinfomsg())
    if let namespace { message.append(IFLA_TARGET_NETNSID, UInt32(bitPattern: namespace)) }
    return try links(matching: message)
  }

  /// Returns the bridges and their ports. The kernel skips all other interfaces.
  mutating func bridgesAndPorts() throws(HostNetworkError) -> [Link] {
    var byKind = NetlinkRequestBuilder(type: RTM_GETLINK, header: ifinfomsg())
    byKind.nest(IFLA_LINKINFO) { $0.append(IFLA_INFO_KIND, text: "bridge") }
    var found: [Link] = []
    // The kernel ignores the kind while its module is not loaded.
    for bridge in try links(matching: byKind) where bridge.kind == "bridge" {
      var byMaster = NetlinkRequestBuilder(type: RTM_GETLINK, header: ifinfomsg())
      byMaster.append(IFLA_MASTER, UInt32(bitPattern: bridge.index.rawValue))
      found.append(bridge)
      found += try links(matching: byMaster).filter { $0.masterIndex == bridge.index }
    }
    return found
  }

  private mutating func links(
    matching message: NetlinkRequestBuilder
  ) throws(HostNetworkError) -> [Link] {
    try dump(message, call: "RTM_GETLINK") { (reply) throws(HostNetworkError) in
      Int(reply.type) == RTM_NEWLINK ? try Link(reply) : nil
    }
  }

  /// Looks up an interface by name or altname.
  package mutating func link(named name: String) throws(HostNetworkError) -> Link? {
    try checkInterfaceName(name, lengthMax: altNameLengthMax)
    var message = NetlinkRequestBuilder(type: RTM_GETLINK, header: ifinfomsg())
    // Either attribute matches both kinds of name, but IFLA_IFNAME is truncated.
    let isLong = name.utf8.count > interfaceNameLengthMax
    message.append(isLong ? IFLA_ALT_IFNAME : IFLA_IFNAME, name: name)
    return try link(message, subject: name)
  }

  package mutating func link(at index: InterfaceIndex) throws(HostNetworkError) -> Link? {
    let message = NetlinkRequestBuilder(type: RTM_GETLINK, header: linkHeader(index))
    return try link(message, subject: "interface \(index)")
  }

  /// Looks up an interface in another namespace by netns ID. Returns nil if either is gone.
  package mutating func link(
    at index: InterfaceIndex, namespace: Int32
  ) throws(HostNetworkError) -> Link? {
    var message = NetlinkRequestBuilder(type: RTM_GETLINK, header: linkHeader(index))
    message.append(IFLA_TARGET_NETNSID, UInt32(bitPattern: namespace))
    // EINVAL means that the netns ID is no longer valid.
    return try lookUp(
      message, call: "RTM_GETLINK", subject: "interface \(index) of namespace \(namespace)",
      tolerating: [ENODEV, EINVAL], parse: Link.init)
  }

  /// Looks up an interface by name, and throws if it does not exist.
  package mutating func existingLink(named name: String) throws(HostNetworkError) -> Link {
    guard let link = try link(named: name) else { throw .interfaceMissing(name: name) }
    return link
  }

  /// Changes an interface in one request.
  package mutating func change(
    _ index: InterfaceIndex, _ changes: LinkChanges
  ) throws(HostNetworkError) {
    try changes.check()
    var header = linkHeader(index)
    if let isUp = changes.isUp {
      header.setFlag(UInt32(IFF_UP), isUp)
    }
    if let isARPOn = changes.isARPOn {
      header.setFlag(UInt32(IFF_NOARP), !isARPOn)
    }
    var message = NetlinkRequestBuilder(type: RTM_SETLINK, header: header)
    if let name = changes.name { message.append(IFLA_IFNAME, name: name) }
    if let mtu = changes.mtu { message.append(IFLA_MTU, UInt32(mtu)) }
    if let mac = changes.mac { message.append(IFLA_ADDRESS, mac) }
    if let alias = changes.alias { message.append(IFLA_IFALIAS, text: alias) }
    try request(message, call: "RTM_SETLINK", subject: "interface \(index)")
  }

  /// Adds or removes an altname. Idempotent, and succeeds if the interface is gone.
  package mutating func setAltName(
    _ name: String, isGiven: Bool, of index: InterfaceIndex
  ) throws(HostNetworkError) {
    guard let link = try link(at: index), link.otherNames.contains(name) != isGiven else { return }
    var message = NetlinkRequestBuilder(
      type: isGiven ? RTM_NEWLINKPROP : RTM_DELLINKPROP, header: linkHeader(index))
    message.nest(IFLA_PROP_LIST) { $0.append(IFLA_ALT_IFNAME, name: name) }
    try request(message, call: isGiven ? "RTM_NEWLINKPROP" : "RTM_DELLINKPROP", subject: link.name)
  }

  /// Disables ARP and IPv6, so that the host stack sends nothing on a data plane interface.
  package mutating func silence(_ link: Link) throws(HostNetworkError) {
    try change(link.index, LinkChanges(isARPOn: false))
    var message = NetlinkRequestBuilder(type: RTM_SETLINK, header: linkHeader(link.index))
    message.nest(IFLA_AF_SPEC) { families in
      families.nest(Int(AF_INET6)) { settings in
        settings.append(IFLA_INET6_ADDR_GEN_MODE, UInt8(IN6_ADDR_GEN_MODE_NONE.rawValue))
      }
    }
    // The kernel may have no IPv6.
    try request(message, call: "RTM_SETLINK", subject: link.name, tolerating: [EAFNOSUPPORT])
    try Sysctl("net/ipv6/conf/\(link.name)/disable_ipv6").set("1")
  }

  /// Deletes an interface and any veth peer. Returns false if it does not exist.
  @discardableResult
  package mutating func deleteLink(_ index: InterfaceIndex) throws(HostNetworkError) -> Bool {
    let message = NetlinkRequestBuilder(type: RTM_DELLINK, header: linkHeader(index))
    return try request(
      message, call: "RTM_DELLINK", subject: "interface \(index)", tolerating: [ENODEV])
  }

  private mutating func link(
    _ message: NetlinkRequestBuilder, subject: String
  ) throws(HostNetworkError) -> Link? {
    try lookUp(
      message, call: "RTM_GETLINK", subject: subject, tolerating: [ENODEV], parse: Link.init)
  }
}

func linkHeader(_ index: InterfaceIndex) -> ifinfomsg {
  var header = ifinfomsg()
  header.ifi_index = index.rawValue
  return header
}

extension NetlinkRequestBuilder {
  /// Starts a request that creates an interface and fails if the name is taken.
  init(newLink name: String) {
    self.init(type: RTM_NEWLINK, flags: NLM_F_CREATE | NLM_F_EXCL, header: ifinfomsg())
    append(IFLA_IFNAME, name: name)
  }
}

extension ifinfomsg {
  fileprivate mutating func setFlag(_ flag: UInt32, _ isSet: Bool) {
    ifi_change |= flag
    if isSet { ifi_flags |= flag }
  }
}
