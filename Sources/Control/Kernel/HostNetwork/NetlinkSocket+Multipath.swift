// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet

extension NetlinkSocket {
  /// Returns the interfaces of all next hops of the route to `address`, including those that are
  /// down, by ascending index.
  package mutating func uplinks(to address: UnderlayAddress) throws(HostNetworkError) -> [Link] {
    let call: String = "RTM_GETROUTE"
    var header = rtmsg()
    (header.rtm_family, header.rtm_flags) = (address.familyNumber, UInt32(RTM_F_FIB_MATCH))
    header.rtm_dst_len = address.isIPv6 ? 128 : 32
    var message = NetlinkRequestBuilder(type: RTM_GETROUTE, header: header)
    message.append(Int(RTA_DST.rawValue), bytes: address.bytes)
    let indices: Set<Int32>? = try lookUp(
      message, call: call, subject: address.description, tolerating: Self.refusals + [EOPNOTSUPP]
    ) { (reply) throws(HostNetworkError) -> Set<Int32>? in
      guard reply.header(rtmsg.self).map(Route.Kind.init) == .unicast else { return nil }
      let all: [NetlinkAttribute] = try reply.attributes(after: rtmsg.self, call: call)
      return all[RTA_MULTIPATH]?.nextHopInterfaces ?? all[RTA_OIF]?.int32.map { [$0] }
    }
    var links: [Link] = []
    for index in indices?.sorted() ?? [] where index > 0 {
      if let link: Link = try link(at: InterfaceIndex(rawValue: index)) { links.append(link) }
    }
    return links
  }
}

extension NetlinkAttribute {
  /// The `rtnh_ifindex` of each `struct rtnexthop` in the payload.
  fileprivate var nextHopInterfaces: Set<Int32> {
    var (indices, rest): (Set<Int32>, ArraySlice<UInt8>) = ([], payload)
    while rest.count >= 8 {
      indices.insert(Int32(bitPattern: rest.number(at: 4, size: 4)))
      rest = rest.dropFirst(max(Int(rest.number(at: 0, size: 2) + 3) & ~3, 8))
    }
    return indices
  }
}
