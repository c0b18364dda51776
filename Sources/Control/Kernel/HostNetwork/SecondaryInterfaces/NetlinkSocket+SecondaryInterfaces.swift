// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet

/// The host's end of a container's veth pair.
package struct HostEnd: Equatable, Sendable {
  /// The bridges to which runtimes connect containers that have not asked for them.
  private static let defaultBridges: Set<String> = [
    "docker0", "docker_gwbridge", "podman0", "cni-podman0",
  ]
  private static let addressCountMax: Int = 16

  package let index: InterfaceIndex
  package let name: String
  /// The name of the bridge of which this end is a port.
  package let bridge: String?
  /// The addresses of the container's end.
  package let addresses: [UnderlayAddress]

  package init(
    index: InterfaceIndex, name: String, bridge: String? = nil, addresses: [UnderlayAddress] = []
  ) {
    (self.index, self.name, self.bridge) = (index, name, bridge)
    self.addresses = Array(addresses.prefix(Self.addressCountMax))
  }

  /// The bridge, if the container has joined it to meet other containers.
  package var sharedBridge: String? {
    bridge.flatMap { Self.defaultBridges.contains($0) ? nil : $0 }
  }
}

/// The interfaces of a container other than loopback and Weft's.
package struct SecondaryLinks: Equatable, Sendable {
  /// Includes link-local addresses. Nil if no interface leads out of the container.
  package let addresses: [UnderlayAddress]?
  /// Bridges to nested containers or virtual machines, whose traffic leaves by another interface.
  package let internalBridges: [InterfaceIndex]
  /// The host's ends of the secondary interfaces that are veth pairs.
  package let hostEnds: [HostEnd]

  package init(
    addresses: [UnderlayAddress]? = nil, internalBridges: [InterfaceIndex] = [],
    hostEnds: [HostEnd] = []
  ) {
    (self.addresses, self.internalBridges, self.hostEnds) = (addresses, internalBridges, hostEnds)
  }
}

extension NetlinkSocket {
  /// See `HostNetworking.secondaryLinks(inNamespace:excluding:)`.
  mutating func secondaryLinks(
    inNamespace id: Int32, excluding weft: [InterfaceIndex]
  ) throws(HostNetworkError) -> SecondaryLinks {
    let links: [Link] = try self.links(namespace: id)
    let bridges: [InterfaceIndex] = Self.internalBridges(among: links, weft: weft)
    let exempt: Set<InterfaceIndex> = Set(weft + bridges)
    // Tunnel modules put a device such as tunl0 into every namespace, where it stays down. The IFB
    // device of a bandwidth limit leads nowhere.
    let secondary: [Link] = links.filter { $0.isUp || $0.peerNamespace != nil }.filter {
      !$0.isLoopback && !exempt.contains($0.index) && !exempt.contains($0.masterIndex ?? $0.index)
        && $0.kind != "ifb"
    }
    guard !secondary.isEmpty else { return SecondaryLinks(internalBridges: bridges) }
    // Internal addresses, such as that of a nested Docker's bridge, recur in other containers.
    let external: [Link] = secondary.filter { $0.peerNamespace != nil || $0.kind == nil }
    let indices: Set<UInt32> = Set(external.map { UInt32(bitPattern: $0.index.rawValue) })
    var found: [InterfaceAddress] = try addresses(family: AF_INET, of: indices, inNamespace: id)
    do {
      found += try addresses(family: AF_INET6, of: indices, inNamespace: id)
    } catch .system(let error) where [EOPNOTSUPP, EAFNOSUPPORT].contains(error.errno) {
      // The kernel has no IPv6.
    }
    // The host's end confirms the pair, as interface indices recur in other namespaces.
    var hostEnds: [HostEnd] = []
    let host: Int32? = links.first { weft.contains($0.index) }?.peerNamespace
    for inner in external where inner.kind == "veth" && inner.peerNamespace == host {
      guard let index = inner.peerIndex, let end = try link(at: index), end.peerNamespace == id
      else { continue }
      let bridge: Link? = if let master = end.masterIndex { try link(at: master) } else { nil }
      let own: [InterfaceAddress] = found.filter {
        $0.index == UInt32(bitPattern: inner.index.rawValue)
      }
      hostEnds.append(
        HostEnd(index: index, name: end.name, bridge: bridge?.name, addresses: own.map(\.address)))
    }
    return SecondaryLinks(
      addresses: found.map(\.address), internalBridges: bridges, hostEnds: hostEnds)
  }

  private typealias InterfaceAddress = (index: UInt32, address: UnderlayAddress)

  /// Returns the bridges whose ports are all Weft's, taps, dummies, or veths not to the host.
  private static func internalBridges(
    among links: [Link], weft: [InterfaceIndex]
  ) -> [InterfaceIndex] {
    guard let host = links.first(where: { weft.contains($0.index) })?.peerNamespace else {
      return []
    }
    let uplinks: [Link] = links.filter {
      switch $0.kind {
      case "tun", "dummy": false
      case "veth": $0.peerNamespace == host && !weft.contains($0.index)
      default: true
      }
    }
    let external: Set<InterfaceIndex> = Set(uplinks.compactMap(\.masterIndex))
    return links.filter { $0.kind == "bridge" && !external.contains($0.index) }.map(\.index)
  }

  private mutating func addresses(
    family: Int32, of indices: Set<UInt32>, inNamespace id: Int32
  ) throws(HostNetworkError) -> [InterfaceAddress] {
    let header = ifaddrmsg(family: family, of: nil)
    var request = NetlinkRequestBuilder(type: RTM_GETADDR, header: header)
    request.append(IFA_TARGET_NETNSID, UInt32(bitPattern: id))
    return try dump(request, call: "RTM_GETADDR") { (reply) throws(HostNetworkError) in
      guard let header = reply.header(ifaddrmsg.self), indices.contains(header.ifa_index) else {
        return nil
      }
      let all: [NetlinkAttribute] = try reply.attributes(after: ifaddrmsg.self, call: "RTM_GETADDR")
      return (all[type: IFA_LOCAL] ?? all[type: IFA_ADDRESS])?.underlayAddress.map {
        (header.ifa_index, $0)
      }
    }
  }
}
