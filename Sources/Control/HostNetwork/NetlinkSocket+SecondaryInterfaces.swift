// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Inet

extension NetlinkSocket {
  /// See `HostNetworking.secondaryAddresses(inNamespace:excluding:)`.
  mutating func secondaryAddresses(
    inNamespace id: Int32, excluding overlay: [InterfaceIndex]
  ) throws(HostNetworkError) -> [UnderlayAddress]? {
    var request = NetlinkMessage(type: RTM_GETLINK, header: ifinfomsg())
    request.append(IFLA_TARGET_NETNSID, UInt32(bitPattern: id))
    let links: [Link] = try dump(request, call: "RTM_GETLINK") { (reply) throws(HostNetworkError) in
      Int(reply.type) == RTM_NEWLINK ? try Link(reply) : nil
    }
    // Tunnel modules put a device such as tunl0 into every namespace, where it stays down.
    let secondary: [Link] = links.filter {
      !$0.isLoopback && !overlay.contains($0.index) && ($0.isUp || $0.peerNamespace != nil)
    }
    guard !secondary.isEmpty else { return nil }
    // Internal addresses, such as that of a nested Docker's bridge, recur in other containers.
    let external: [Link] = secondary.filter { $0.peerNamespace != nil || $0.kind == nil }
    let indices: Set<UInt32> = Set(external.map { UInt32(bitPattern: $0.index.rawValue) })
    let ipv4: [UnderlayAddress] = try addresses(family: AF_INET, of: indices, inNamespace: id)
    do {
      return try ipv4 + addresses(family: AF_INET6, of: indices, inNamespace: id)
    } catch .system(let error) where [EOPNOTSUPP, EAFNOSUPPORT].contains(error.errno) {
      return ipv4
    }
  }

  private mutating func addresses(
    family: Int32, of indices: Set<UInt32>, inNamespace id: Int32
  ) throws(HostNetworkError) -> [UnderlayAddress] {
    var header = ifaddrmsg()
    header.ifa_family = UInt8(family)
    var request = NetlinkMessage(type: RTM_GETADDR, header: header)
    request.append(IFA_TARGET_NETNSID, UInt32(bitPattern: id))
    return try dump(request, call: "RTM_GETADDR") { (reply) throws(HostNetworkError) in
      guard let header = reply.header(ifaddrmsg.self), indices.contains(header.ifa_index) else {
        return nil
      }
      let all: [NetlinkAttribute] = try reply.attributes(after: ifaddrmsg.self, call: "RTM_GETADDR")
      return (all[type: IFA_LOCAL] ?? all[type: IFA_ADDRESS])?.underlayAddress
    }
  }
}
