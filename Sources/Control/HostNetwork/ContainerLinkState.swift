// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet

/// How a container's interface is found, beside what its record says.
package enum ContainerLinkState: Equatable, Sendable {
  /// The pair is gone, by itself or with the container.
  case gone
  /// The container's end is in another namespace than it was put into.
  case moved
  /// Both ends are where they belong.
  case present(LinkDetails)
  /// The container's end is still to be moved there by somebody else; this is the host's end.
  case awaited(Link)
  /// It has just been moved, and is up with its addresses.
  case arrived(LinkDetails)

  /// What an interface that is where it belongs is like.
  package struct LinkDetails: Equatable, Sendable {
    /// The host's end.
    package var hostEnd: Link
    /// The container's end.
    package var containerEnd: Link
    /// The container's addresses.
    package var addresses: [IPv4Prefix]
  }
}

extension NetlinkSocket {
  /// Looks at both ends of a container's pair.
  ///
  /// The container is looked at from here, by the number its namespace has in this one: its path
  /// may be gone while it lives on. Nil if it changed while it was looked at.
  package mutating func inspect(
    _ interface: ContainerInterface
  ) throws(HostNetworkError) -> ContainerLinkState? {
    guard let hostEnd = try link(at: interface.hostEndIndex), hostEnd.kind == "veth" else {
      return .gone
    }
    if !interface.record.isVeth, hostEnd.isUp {
      // Nothing takes frames off this end, so they would reach the host itself.
      var changes = LinkChanges()
      changes.isUp = false
      try change(hostEnd.index, changes)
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

  /// This namespace's number for another one; nil if it has none.
  package mutating func number(
    of namespace: borrowing NetworkNamespace
  ) throws(HostNetworkError) -> Int32? {
    let call = "RTM_GETNSID"
    var message = NetlinkMessage(type: RTM_GETNSID, header: rtgenmsg())
    message.append(NETNSA_FD, UInt32(namespace.rawDescriptor))
    var number: Int32?
    try request(message, call: call, subject: namespace.path) {
      (reply) throws(HostNetworkError) in
      let attributes = try reply.attributes(after: rtgenmsg.self, call: call)
      number = attributes.first { $0.type == NETNSA_NSID }?.int32
    }
    return number.flatMap { $0 >= 0 ? $0 : nil }
  }

  /// Whether somebody moved the container's end while nobody watched, as far as that can be told:
  /// not once the container's path is gone.
  package mutating func wasMoved(_ interface: ContainerInterface) throws(HostNetworkError) -> Bool {
    guard interface.record.hasNamespace else { return false }
    let namespace: NetworkNamespace
    do {
      namespace = try NetworkNamespace(path: interface.record.namespacePath)
    } catch .namespaceMissing {
      return false
    }
    guard namespace.identity.inode == interface.record.namespaceInode else { return false }
    return try number(of: namespace) != interface.peer?.namespace
  }
}
