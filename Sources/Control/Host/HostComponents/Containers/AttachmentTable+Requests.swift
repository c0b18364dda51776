// SPDX-License-Identifier: Apache-2.0

package import Components
package import Forwarding
package import HostAPI
internal import HostNetwork
package import Inet

/// Resolves attach and detach requests, and checks them for conflicts.
extension AttachmentTable {
  /// Returns the port of a container's interface. `namespace` is an `AttachmentRecord.container`.
  package func port(in namespace: UInt64, interface: String?, on vlan: VLAN? = nil) -> PortIndex? {
    attachments(with: .container(namespace))
      .first { $0.matches(namespace, meantBy: interface) && $0.vlan == vlan }?.port
  }

  /// Returns the ports that could conflict with a request. Callers recheck them first, because
  /// their containers may have exited unnoticed.
  package func ports(
    concernedBy request: AttachRequest.Validated, in namespace: UInt64
  ) -> [PortIndex] {
    let own: [ContainerAttachment] = attachments(with: .container(namespace))
      .filter { $0.matches(namespace, request.interface) }
    let holders: [ContainerAttachment] = request.addresses
      .flatMap { attachments(with: .address($0.address)) }.filter { $0.vlan == request.vlan }
    return (own + holders).map(\.port) + (request.mac.map { ports(with: .mac($0)) } ?? [])
  }

  /// Throws if another local container has one of the requested IP or MAC addresses, or a
  /// `[[port]]` has the requested vhost-user socket.
  package func check(
    _ request: AttachRequest.Validated, in namespace: UInt64
  ) throws(ControlPlaneError) {
    func other(with key: Key) -> ContainerAttachment? {
      attachments(with: key).first {
        $0.vlan == request.vlan && !$0.matches(namespace, meantBy: request.interface)
      }
    }
    if !request.isConfigured { try checkUndeclared(vhostSocket: request.dpdk?.vhostPath) }
    for address in request.addresses.map(\.address) {
      if let holder = other(with: .address(address)) {
        throw .refused(
          .addressTaken,
          "\(address) is in use: \(holder.place) has it; give another address, or detach that one")
      }
    }
    guard let mac = request.mac else { return }
    if let twin = other(with: .mac(mac)) {
      throw .refused(
        .macTaken,
        "the MAC address \(mac) is in use: \(twin.place) has it; give another one, or none")
    }
  }

  /// Throws the retryable `addressTaken` if the host or another local container has an allocated
  /// address.
  package func check(
    allocated: [IPv4Prefix], for request: AttachRequest.Validated, in namespace: UInt64,
    host: (addresses: [IPv4Address], mac: MACAddress?)
  ) throws(ControlPlaneError) {
    for address in allocated.map(\.address) {
      let holder = attachments(with: .address(address)).first {
        $0.vlan == nil && !$0.matches(namespace, meantBy: request.interface)
      }
      let own = host.addresses.contains(address) ? host.mac : nil
      guard let mac = holder?.interface.record.mac ?? own else { continue }
      throw .addressTaken(
        ARPClaim(address: address, mac: mac),
        "\(address) is in use: \(holder?.place ?? "weft0 of this host") has it")
    }
  }

  /// Throws if a request is incompatible with the existing attachment at `port`.
  package func check(
    _ request: AttachRequest.Validated, fits port: PortIndex, isIsolated: Bool
  ) throws(ControlPlaneError) {
    guard let known = self[port] else { return }
    if known.interface.record.isConfigured != request.isConfigured {
      if !request.isConfigured { try checkChangeable(port) }
      throw .alreadyAttached("\(known.place) was attached by a request; detach it first")
    }
    if let wanted = request.isIsolated, wanted != known.interface.record.isIsolated,
      wanted != isIsolated
    {
      throw .alreadyAttached(
        "the container is attached with a different isolation setting; detach it first")
    }
    guard request.bandwidth == nil else {
      throw .alreadyAttached(
        "\(known.place) is attached, and bandwidth limits cannot be added later; detach it first")
    }
    if let options = request.dpdk?.requestedOptions {
      let record: AttachmentRecord = known.interface.record
      guard options == record.vhostOptions, request.mac ?? record.mac == record.mac else {
        throw .alreadyAttached(
          "\(known.place) is attached, but not with these options and MAC address; detach it first")
      }
    }
    guard let memif = request.memif else { return }
    let mac = known.interface.record.mac
    guard memif == known.memif, request.mac ?? mac == mac else {
      throw .alreadyAttached(
        "\(known.place) is attached, but not with this socket and MAC address; detach it first, or"
          + " give another interface")
    }
  }

  /// Throws if the port is managed by the configuration file.
  package func checkChangeable(_ port: PortIndex) throws(ControlPlaneError) {
    guard let known = self[port], known.interface.record.isConfigured else { return }
    throw .refused(
      .configuredPort,
      "\(known.place) is a [[port]] of the configuration; change it there, and reload weftd")
  }

  /// Throws if a `[[port]]` has the socket. Such a port is indexed by its device, not its socket.
  private func checkUndeclared(vhostSocket socket: String?) throws(ControlPlaneError) {
    guard let socket else { return }
    for (port, known) in byPort where known.device?.vhostPath == socket {
      try checkChangeable(port)
    }
  }

  /// Throws if a container has one of the addresses already.
  package func check(_ addresses: [IPv4Prefix], areNewAt port: PortIndex) throws(ControlPlaneError)
  {
    guard let record = self[port]?.interface.record,
      let twice = addresses.first(where: record.addresses.contains)
    else { return }
    throw .alreadyAttached(
      "\(twice) is on \(record.containerInterface) of \(record.namespacePath) already;"
        + " detach it first")
  }

  /// Resolves a detach request to ports and addresses, where an empty list means all. Throws if
  /// nothing matches or a port is managed by the configuration file.
  package func addresses(
    meantBy request: DetachRequest, in inode: UInt64?, at namespace: ContainerNamespace,
    defaultSubnet: IPv4Prefix?
  ) throws(ControlPlaneError) -> [(port: PortIndex, addresses: [IPv4Prefix])] {
    let found = ports(in: inode, path: namespace.networkNamespacePath).compactMap { self[$0] }
      .filter {
        (request.interface == nil || request.interface == $0.interface.record.containerInterface)
          && (request.memif == nil || request.memif == $0.memif)
          && (request.vhost == nil || $0.interface.record.vhostOptions != nil)
      }
    guard !found.isEmpty else {
      try checkUndeclared(vhostSocket: request.vhost)
      throw .notAttached("\(namespace)")
    }
    for attachment in found { try checkChangeable(attachment.port) }
    return found.compactMap { attachment in
      let meant =
        request.addresses
        + attachment.interface.record.addresses.filter { held in
          request.subnets.contains { $0.means(held, defaultSubnet: defaultSubnet) }
        }
      return meant.isEmpty && !request.subnets.isEmpty ? nil : (attachment.port, meant)
    }
  }

  /// Returns the sorted ports in a namespace. Matches by `path` if the namespace is gone (nil
  /// `inode`).
  private func ports(in inode: UInt64?, path: String) -> [PortIndex] {
    if let inode { return ports(with: .container(inode)) }
    return byPort.filter { $1.interface.record.namespacePath == path }.keys
      .sorted { $0.number < $1.number }
  }
}
