// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet

/// An IPv4 address of an interface.
package struct InterfaceAddress: Hashable, Sendable {
  package let interface: InterfaceIndex
  package let prefix: IPv4Prefix
  package let broadcast: IPv4Address?

  /// Parses an `RTM_NEWADDR` or `RTM_DELADDR` message. Returns nil unless it is IPv4.
  init?(_ reply: NetlinkReply) throws(HostNetworkError) {
    let call = "RTM_GETADDR"
    guard let header = reply.header(ifaddrmsg.self) else {
      throw .malformedReply(call: call, reason: "\(reply.payload.count) bytes for an address")
    }
    guard Int32(header.ifa_family) == AF_INET else { return nil }
    let attributes = try reply.attributes(after: ifaddrmsg.self, call: call)
    // On a point-to-point interface IFA_ADDRESS is the other side's.
    let local: NetlinkAttribute? = attributes[type: IFA_LOCAL] ?? attributes[type: IFA_ADDRESS]
    guard let address = local?.address, header.ifa_index > 0,
      let prefix = IPv4Prefix(address, length: Int(header.ifa_prefixlen))
    else { throw .malformedReply(call: call, reason: "an address without its number or length") }
    interface = InterfaceIndex(rawValue: Int32(bitPattern: header.ifa_index))
    self.prefix = prefix
    broadcast = attributes[type: IFA_BROADCAST]?.address
  }
}

extension NetlinkSocket {
  /// Returns the IPv4 addresses of one interface or all, optionally in another namespace by netns
  /// ID.
  package mutating func addresses(
    of interface: InterfaceIndex? = nil, namespace: Int32? = nil
  ) throws(HostNetworkError) -> [InterfaceAddress] {
    let header = ifaddrmsg(family: AF_INET, of: interface)
    var message = NetlinkRequestBuilder(type: RTM_GETADDR, header: header)
    if let namespace { message.append(IFA_TARGET_NETNSID, UInt32(bitPattern: namespace)) }
    return try dump(message, call: "RTM_GETADDR") { (reply) throws(HostNetworkError) in
      guard Int(reply.type) == RTM_NEWADDR, let address = try InterfaceAddress(reply),
        interface == nil || interface == address.interface
      else { return nil }
      return address
    }
  }

  /// Adds an address, and its subnet's broadcast address, to an interface. `metric` is that of the
  /// route to the subnet.
  package mutating func addAddress(
    _ prefix: IPv4Prefix, to interface: InterfaceIndex, metric: UInt32? = nil
  ) throws(HostNetworkError) {
    try checkInterfaceAddress(prefix)
    var message = addressMessage(
      RTM_NEWADDR, flags: NLM_F_CREATE | NLM_F_EXCL, prefix, interface)
    // /31 and /32 subnets have no broadcast address (RFC 3021).
    if prefix.length <= 30 { message.append(IFA_BROADCAST, prefix.broadcast) }
    if let metric { message.append(IFA_RT_PRIORITY, metric) }
    try request(message, call: "RTM_NEWADDR", subject: prefix.description)
  }

  /// Removes an address. Returns false if the interface does not have it.
  @discardableResult
  package mutating func removeAddress(
    _ prefix: IPv4Prefix, from interface: InterfaceIndex
  ) throws(HostNetworkError) -> Bool {
    let message = addressMessage(RTM_DELADDR, flags: 0, prefix, interface)
    return try request(
      message, call: "RTM_DELADDR", subject: prefix.description, tolerating: [EADDRNOTAVAIL])
  }

  private func addressMessage(
    _ type: Int, flags: Int32, _ prefix: IPv4Prefix, _ interface: InterfaceIndex
  ) -> NetlinkRequestBuilder {
    let header = ifaddrmsg(family: AF_INET, of: interface, prefixLength: prefix.length)
    var message = NetlinkRequestBuilder(type: type, flags: flags, header: header)
    message.append(IFA_LOCAL, prefix.address)
    message.append(IFA_ADDRESS, prefix.address)
    return message
  }
}

extension ifaddrmsg {
  /// A nil interface selects all in a dump.
  init(family: Int32, of interface: InterfaceIndex?, prefixLength: UInt8 = 0) {
    self.init(
      ifa_family: UInt8(family), ifa_prefixlen: prefixLength, ifa_flags: 0, ifa_scope: 0,
      ifa_index: UInt32(bitPattern: interface?.rawValue ?? 0))
  }
}

/// Throws unless the address is unicast with a non-zero prefix length.
func checkInterfaceAddress(_ prefix: IPv4Prefix) throws(HostNetworkError) {
  guard prefix.address.isUnicast, prefix.length > 0 else { throw .invalidAddress(prefix) }
}
