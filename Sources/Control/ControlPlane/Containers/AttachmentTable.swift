// SPDX-License-Identifier: Apache-2.0

internal import Reports
internal import Forwarding
internal import HostNetwork
internal import Inet

/// Attachments by port: who has what, and whether more would get into conflict with it.
extension [PortIndex: Attachment] {
  /// The lowest port nobody uses.
  var freePort: PortIndex? {
    PortIndex.containers.lazy.map { PortIndex($0) }.first { self[$0] == nil }
  }

  /// A container's port; nil if it has no such interface.
  func port(in namespace: UInt64, interface: String?, on vlan: VLAN? = nil) -> PortIndex? {
    values.first { $0.matches(namespace, interface) && $0.vlan == vlan }?.port
  }

  /// Ports of containers that a new interface, or new addresses, could get into conflict with: they
  /// may be on their way out without our having heard of it.
  func ports(concernedBy request: AttachRequest.Validated, in namespace: UInt64) -> [PortIndex] {
    values.filter { attachment in
      attachment.matches(namespace, request.interface)
        || request.addresses.contains { attachment.has($0.address, on: request.vlan) }
        || attachment.interface.record.mac == request.mac
    }.map(\.port)
  }

  /// Throws if a container of this host has one of the addresses, or the interface's hardware
  /// address.
  func check(
    _ request: AttachRequest.Validated, in namespace: UInt64
  ) throws(ControlPlaneError) {
    let others = values.filter {
      $0.vlan == request.vlan && !$0.matches(namespace, request.interface)
    }
    for address in request.addresses.map(\.address) {
      if let holder = others.first(where: { $0.has(address, on: request.vlan) }) {
        throw .alreadyAttached(
          "\(address) is in use: \(holder.place) has it; give another address, or detach that one")
      }
    }
    guard let mac = request.mac else { return }
    if let twin = others.first(where: { $0.interface.record.mac == mac }) {
      throw .alreadyAttached(
        "the MAC address \(mac) is in use: \(twin.place) has it; give another one, or none")
    }
  }

  /// Throws if a container has one of the addresses already.
  func check(_ addresses: [IPv4Prefix], areNewAt port: PortIndex) throws(ControlPlaneError) {
    guard let record = self[port]?.interface.record,
      let twice = addresses.first(where: record.addresses.contains)
    else { return }
    throw .alreadyAttached(
      "\(twice) is on \(record.containerInterface) of \(record.namespacePath) already;"
        + " detach it first")
  }

  /// The attachments in a namespace, in the order of attaching; `inode` is nil if it is gone.
  func ports(in inode: UInt64?, path: String) -> [PortIndex] {
    values.filter { attachment in
      inode.map { attachment.matches($0) } ?? (attachment.interface.record.namespacePath == path)
    }.map(\.port).sorted { $0.number < $1.number }
  }

  /// Those that news of the host's network are about.
  func ports(concernedBy event: NetworkEvent) -> [PortIndex] {
    let changed: InterfaceIndex
    switch event {
    case .linkRemoved(let index, _): changed = index
    case .linkChanged(let link): changed = link.index
    case .overflow: return Array(keys)
    case .addressChanged, .neighbourChanged, .routeChanged: return []
    }
    return values.filter { $0.interface.hostEndIndex == changed }.map(\.port)
  }

  func ports(concernedBy event: ContainerEvent) -> [PortIndex] {
    guard case .changed(let index, let namespace) = event else { return Array(keys) }
    let peer = ContainerInterface.Peer(index: index, namespace: namespace)
    return values.filter { $0.interface.peer == peer || $0.interface.record.isAwaited }
      .map(\.port)
  }

  func holder(of address: IPv4Address) -> Attachment? {
    values.first { $0.has(address) }
  }
}
