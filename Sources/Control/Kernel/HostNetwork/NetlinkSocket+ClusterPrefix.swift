// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet

// The IPv6 configuration of an overlay interface. It is derived from the IPv4 configuration, so it
// needs no stored state and can be reconciled at any time.
extension NetlinkSocket {
  /// Syncs an interface's derived IPv6 addresses with `addresses` and returns those added.
  ///
  /// Does nothing if the kernel has no IPv6 or the MTU is too small.
  @discardableResult
  mutating func mirror(
    _ addresses: [IPv4Prefix], on link: Link, in prefix: ContainerIPv6Prefix
  ) throws(HostNetworkError) -> [IPv6Prefix] {
    guard link.mtu >= ContainerIPv6Prefix.mtuMin, try Self.enableIPv6(on: link.name) else {
      return []
    }
    let wanted: [IPv6Prefix] = addresses.map(prefix.prefix)
    let present: [IPv6Prefix] = try overlayAddresses(of: link.index)
    for one in present where !wanted.contains(one) {
      // Also remove addresses derived from an earlier prefix, which have the same low 32 bits.
      let end = UInt32(truncatingIfNeeded: one.address.low)
      guard
        prefix.embedded(in: one.address) != nil
          || addresses.contains(where: { $0.address.bits == end })
      else { continue }
      try change(one, on: link.index, exists: false)
    }
    let missing: [IPv6Prefix] = wanted.filter { !present.contains($0) }
    for one in missing { try change(one, on: link.index, exists: true) }
    return missing
  }

  /// Gives a container the link-local address of `OnLinkIPv6`. Call after `mirror(_:on:in:)`.
  ///
  /// The kernel's own link-local address stays, but is deprecated so that new traffic avoids it.
  mutating func setLinkLocalAddress(
    for addresses: [IPv4Prefix], on link: Link
  ) throws(HostNetworkError) {
    let present: [IPv6Prefix] = try ipv6Addresses(of: link.index)
    guard !present.isEmpty, let mac: MACAddress = link.mac, let own = addresses.first?.address,
      let wanted = OnLinkIPv6.address(of: own, in: OnLinkIPv6.linkLocalSubnet),
      !present.contains(wanted)
    else { return }
    for outdated in present where OnLinkIPv6.areNeighbours(outdated.address, wanted.address) {
      try change(outdated, on: link.index, exists: false)
    }
    var header = ifaddrmsg(family: AF_INET6, of: link.index, prefixLength: wanted.length)
    header.ifa_flags = UInt8(IFA_F_NODAD)
    var message = NetlinkRequestBuilder(
      type: RTM_NEWADDR, flags: NLM_F_CREATE | NLM_F_REPLACE, header: header)
    message.append(IFA_ADDRESS, bytes: OnLinkIPv6.linkLocalAddress(of: mac).bytes)
    // `struct ifa_cacheinfo`: preferred for 0 s, and valid forever.
    message.append(IFA_CACHEINFO, bytes: (0..<16).map { 4..<8 ~= $0 ? UInt8.max : 0 })
    try request(message, call: "RTM_NEWADDR", subject: "the link-local address of \(link.name)")
    try change(wanted, on: link.index, exists: true)
  }

  /// Sets the interface's IPv6 default route to the address derived from `gateway`, or removes it
  /// if nil.
  mutating func mirror(
    gateway: IPv4Address?, of addresses: [IPv4Prefix], on link: Link, in prefix: ContainerIPv6Prefix
  ) throws(HostNetworkError) {
    guard try !overlayAddresses(of: link.index).isEmpty else { return }
    var header = rtmsg()
    header.rtm_family = UInt8(AF_INET6)
    header.rtm_table = UInt8(RT_TABLE_MAIN.rawValue)
    header.rtm_protocol = UInt8(RTPROT_STATIC)
    header.rtm_type = UInt8(RTN_UNICAST)
    if let gateway, !addresses.contains(where: { $0.contains(gateway) }) {
      header.rtm_flags = UInt32(RTNH_F_ONLINK)
    }
    var message = NetlinkRequestBuilder(
      type: gateway == nil ? RTM_DELROUTE : RTM_NEWROUTE,
      flags: gateway == nil ? 0 : NLM_F_CREATE | NLM_F_REPLACE, header: header)
    message.append(Int(RTA_OIF.rawValue), link.index)
    if let gateway {
      message.append(Int(RTA_GATEWAY.rawValue), bytes: prefix.address(of: gateway).bytes)
    }
    // Use a distinct, higher metric: an equal one would form an ECMP route with existing defaults.
    message.append(Int(RTA_PRIORITY.rawValue), 1024 + UInt32(bitPattern: link.index.rawValue))
    try request(
      message, call: gateway == nil ? "RTM_DELROUTE" : "RTM_NEWROUTE", subject: "::/0",
      tolerating: [ESRCH])
  }

  /// Enables IPv6 on an interface. Returns false if the kernel has no IPv6.
  ///
  /// DAD is off, because the IPv4 address was already checked. Neighbour timers match those for
  /// ARP.
  private static func enableIPv6(on name: String) throws(HostNetworkError) -> Bool {
    let settings: [(String, String)] = [
      ("conf/\(name)/accept_dad", "0"), ("conf/\(name)/accept_ra", "0"),
      ("conf/\(name)/accept_redirects", "0"), ("conf/\(name)/keep_addr_on_down", "1"),
      ("neigh/\(name)/base_reachable_time_ms", "5000"),
      ("neigh/\(name)/delay_first_probe_time", "2"), ("neigh/\(name)/ucast_solicit", "1"),
      ("neigh/\(name)/mcast_resolicit", "2"), ("conf/\(name)/disable_ipv6", "0"),
    ]
    for (path, value) in settings {
      guard try Sysctl("net/ipv6/\(path)").set(value) else { return false }
    }
    return true
  }

  /// Returns the IPv6 addresses that could be derived from IPv4 ones: /96 or longer.
  private mutating func overlayAddresses(
    of interface: InterfaceIndex
  ) throws(HostNetworkError) -> [IPv6Prefix] {
    try ipv6Addresses(of: interface).filter { $0.length >= 96 }
  }

  /// Returns the IPv6 addresses of an interface, or of all if nil.
  mutating func ipv6Addresses(
    of interface: InterfaceIndex?
  ) throws(HostNetworkError) -> [IPv6Prefix] {
    let call: String = "RTM_GETADDR"
    let header = ifaddrmsg(family: AF_INET6, of: interface)
    return try dump(NetlinkRequestBuilder(type: RTM_GETADDR, header: header), call: call) {
      (reply) throws(HostNetworkError) -> IPv6Prefix? in
      guard let found = reply.header(ifaddrmsg.self), found.ifa_family == header.ifa_family,
        interface == nil || found.ifa_index == header.ifa_index,
        let bytes = try reply.attributes(after: ifaddrmsg.self, call: call)[type: IFA_ADDRESS]
      else { return nil }
      return IPv6Address(bytes: bytes.payload).map { IPv6Prefix($0, clamping: found.ifa_prefixlen) }
    }
  }

  private mutating func change(
    _ address: IPv6Prefix, on interface: InterfaceIndex, exists: Bool
  ) throws(HostNetworkError) {
    var header = ifaddrmsg(family: AF_INET6, of: interface, prefixLength: address.length)
    header.ifa_flags = exists ? UInt8(IFA_F_NODAD) : 0
    var message = NetlinkRequestBuilder(
      type: exists ? RTM_NEWADDR : RTM_DELADDR, flags: exists ? NLM_F_CREATE | NLM_F_EXCL : 0,
      header: header)
    message.append(IFA_ADDRESS, bytes: address.address.bytes)
    try request(
      message, call: exists ? "RTM_NEWADDR" : "RTM_DELADDR", subject: address.description,
      tolerating: [EEXIST, EADDRNOTAVAIL])
  }
}

extension ContainerIPv6Prefix {
  /// The minimum link MTU for IPv6 (RFC 8200, section 5).
  package static var mtuMin: Int { 1280 }
}
