// SPDX-License-Identifier: Apache-2.0

package import Components
internal import DNSAPI
internal import Dispatch
package import HostAPI
internal import HostComponents
internal import IPAMAPI
internal import IPAMComponents
package import Inet
internal import ServiceComponents

extension ControlPlane {
  /// Assigns overlay addresses and an optional DNS name to the host. Returns the requested
  /// addresses, including any that it already had.
  package func expose(_ request: ExposeHostRequest) async throws(ControlPlaneError) -> [IPv4Prefix]
  {
    let exposed: [IPv4Prefix] = try await assignHostAddresses(request)
    return try await keep { exposed }
  }

  /// Like `expose(_:)`, without waiting for the disk.
  func assignHostAddresses(
    _ request: ExposeHostRequest
  ) async throws(ControlPlaneError) -> [IPv4Prefix] {
    let (arguments, hostname) = (request.addresses, request.hostname)
    let wanted: (addresses: [IPv4Prefix], subnets: [IPv4Prefix?])
    do { wanted = try AddressListValidator.sorted(arguments) } catch { throw .request(error) }
    if let hostname { try dispatcher.checkNames([hostname]) }
    let exposed = try await use(
      wanted.addresses, wanted.subnets, for: AddressOwnerReport.host,
      timeout: .seconds(AttachRequest.defaultWaitSeconds)
    ) { (addresses, found) throws(ControlPlaneError) in
      defer { self.settle() }
      try self.dispatcher.expose(addresses)
      return AddressListValidator.arranged(wanted.addresses, found, as: arguments)
    }
    if request.isGateway || request.masquerade != nil, dispatcher.firewall != nil {
      try await changeFirewall { firewall, outbox in
        if let isOn = request.masquerade { firewall.setMasquerade(isOn, of: exposed, &outbox) }
        if request.isGateway { firewall.setGateway(true, of: exposed, &outbox) }
      }
    }
    await awaitPacketFilter()
    try nameImports()
    guard let hostname else { return exposed }
    let name = DNSRecordRequest(
      hostname: hostname, container: AddressOwnerReport.host, addresses: exposed.map(\.address))
    _ = try change { () throws(ControlPlaneError) in try dispatcher.addNames(name) }
    return exposed
  }

  /// Removes the given overlay addresses from the host, or if empty all that nothing depends on.
  /// Returns those removed. The addresses that then remain no longer route for other machines.
  package func hide(_ given: [IPv4Prefix]) async throws(ControlPlaneError) -> [IPv4Prefix] {
    if given.isEmpty, dispatcher.firewall != nil {
      let exposed: [IPv4Prefix] = dispatcher.hostPort.exposedAddresses
      try await changeFirewall { $0.setGateway(false, of: exposed, &$1) }
    }
    let addresses: [IPv4Prefix] = given.isEmpty ? dispatcher.dispensableHostAddresses : given
    guard !addresses.isEmpty else { return [] }
    let hidden = Result { () throws(ControlPlaneError) in try dispatcher.hide(addresses) }
    settle()
    await awaitPacketFilter()
    return try hidden.get()
  }

  /// Describes weft0 as an attachment. Returns nil while weft0 is missing.
  package func hostAttachment() -> AttachmentReport? { dispatcher.hostPort.attachment }
}

extension Dispatcher {
  /// Adds overlay addresses to weft0 after checking for conflicts.
  func expose(_ prefixes: [IPv4Prefix]) throws(ControlPlaneError) {
    let wanted = prefixes.filter { !hostPort.addresses.contains($0.address) }
    try containers.checkNoneHas(wanted)
    if !wanted.isEmpty { try checkAnswers(to: sendQuery(wanted.map(\.address)), except: nil) }
    defer { pass(.hostAddresses(hostPort.exposedAddresses)) }
    // Include addresses that weft0 already has, so that they are managed from now on.
    try hostPort.expose(prefixes)
  }

  /// The host's addresses, without those of services and the gateways of named networks.
  fileprivate var dispensableHostAddresses: [IPv4Prefix] {
    let exposed: [IPv4Prefix] = hostPort.exposedAddresses
    let named: [IPv4Prefix] = networks?.reports.map(\.subnet) ?? []
    let gateways: [IPv4Address] = containers.ports.compactMap { containers.report(of: $0)?.gateway }
    var kept: Set<IPv4Address> = Set(gateways).filter { one in named.contains { $0.contains(one) } }
    for subnet in cluster.balancer.requiredSubnets().union(cluster.imports.requiredSubnets) {
      let inside: [IPv4Prefix] = exposed.filter { subnet.contains($0.address) }
      let needed: IPv4Prefix? = inside.first { $0.length == subnet.length } ?? inside.first
      if let needed { kept.insert(needed.address) }
    }
    return exposed.filter { !kept.contains($0.address) }
  }

  /// Removes the given overlay addresses from the host, or all if empty. Returns those removed.
  func hide(_ prefixes: [IPv4Prefix]) throws(ControlPlaneError) -> [IPv4Prefix] {
    let hidden = try hostPort.hide(prefixes)
    pass(.hostAddresses(hostPort.exposedAddresses))
    for prefix in hidden where addresses != nil {
      _ = try release(prefix.address, of: AddressOwnerReport.host)
    }
    return hidden
  }
}
