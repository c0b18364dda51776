// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet
internal import Posix

/// The observed state of a container's veth pair, relative to its record.
package enum ContainerLinkState: Equatable, Sendable {
  /// The pair was deleted, possibly with the container.
  case gone
  /// The container end was moved to another namespace.
  case moved
  /// Both ends are in the expected namespaces.
  case present(LinkDetails)
  /// The runtime has yet to move and configure the container end. The payload is the host end.
  case awaited(Link)
  /// The runtime has just moved the container end, which is up and has addresses.
  case arrived(LinkDetails)

  /// Both ends of the veth pair and the container's addresses.
  package struct LinkDetails: Equatable, Sendable {
    package var hostEnd: Link
    package var containerEnd: Link
    package var addresses: [IPv4Prefix]
  }
}

extension NetlinkSocket {
  /// Reads the state of a container's veth pair. Returns nil if it changed during the inspection.
  ///
  /// The container is queried by netns ID, because its namespace may outlive its path.
  package mutating func inspect(
    _ interface: ContainerInterface
  ) throws(HostNetworkError) -> ContainerLinkState? {
    guard let hostEnd = try link(at: interface.hostEndIndex), hostEnd.kind == "veth" else {
      return .gone
    }
    if !interface.record.isVeth, hostEnd.isUp {
      // Keep the link down: no port reads it, so its frames would reach the host stack.
      try change(hostEnd.index, LinkChanges(isUp: false))
    }
    guard interface.record.hasNamespace else {
      return .present(.init(hostEnd: hostEnd, containerEnd: hostEnd, addresses: []))
    }
    guard let peer = hostEnd.peer, let namespace = peer.namespace else {
      return interface.record.isAwaited ? .awaited(hostEnd) : .moved
    }
    if !interface.record.isAwaited, let recorded = interface.peer, recorded.namespace != namespace {
      return .moved
    }
    guard let containerEnd = try link(at: peer.index, namespace: namespace) else { return nil }
    let addresses: [IPv4Prefix]
    do throws(HostNetworkError) {
      addresses = try self.addresses(of: peer.index, namespace: namespace).map(\.prefix)
    } catch .system(let error) where error.errno == ENODEV {
      return nil
    }
    let presence = ContainerLinkState.LinkDetails(
      hostEnd: hostEnd, containerEnd: containerEnd, addresses: addresses)
    guard interface.record.isAwaited else { return .present(presence) }
    return containerEnd.isUp && !presence.addresses.isEmpty ? .arrived(presence) : .awaited(hostEnd)
  }

  /// Returns the netns ID assigned to another namespace, if any.
  package mutating func number(
    of namespace: borrowing NetworkNamespace
  ) throws(HostNetworkError) -> Int32? {
    let call = "RTM_GETNSID"
    var message = NetlinkRequestBuilder(type: RTM_GETNSID, header: rtgenmsg())
    message.append(NETNSA_FD, UInt32(namespace.rawDescriptor))
    var number: Int32?
    try request(message, call: call, subject: namespace.path) {
      (reply) throws(HostNetworkError) in
      let attributes = try reply.attributes(after: rtgenmsg.self, call: call)
      number = attributes.first { $0.type == NETNSA_NSID }?.int32
    }
    return number.flatMap { $0 >= 0 ? $0 : nil }
  }

  /// Whether the container end was moved while weftd was down. False if the namespace path is gone.
  package mutating func wasMoved(_ interface: ContainerInterface) throws(HostNetworkError) -> Bool {
    guard interface.record.hasNamespace else { return false }
    let namespace: NetworkNamespace
    do {
      namespace = try NetworkNamespace(path: interface.record.namespacePath)
    } catch .namespaceMissing, .notANetworkNamespace {
      // Docker unmounts a namespace at once, and deletes its file later.
      return false
    }
    guard namespace.identity.inode == interface.record.namespaceInode else { return false }
    return try number(of: namespace) != interface.peer?.namespace
  }
}
