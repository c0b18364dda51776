// SPDX-License-Identifier: Apache-2.0

package import Components
package import HostAPI
internal import HostComponents
internal import IPAMAPI
internal import IPAMComponents
package import Inet

extension ControlPlane {
  /// Assigns overlay addresses and an optional DNS name to the host. Returns the requested
  /// addresses, including any that it already had.
  package func expose(_ request: ExposeHostRequest) async throws(ControlPlaneError) -> [IPv4Prefix]
  {
    if let hostname = request.hostname { try dispatcher.checkNames([hostname]) }
    try dispatcher.declarations.checkUndeclared(request)
    let exposed: [IPv4Prefix] = try await perform(.hostAddresses(request))
    try await waitForFirewall(isUrgent: request.isGateway || request.masquerade != nil)
    try await waitUntilSaved()
    return exposed
  }

  /// Removes the given overlay addresses from the host, or if empty all that nothing depends on.
  /// Returns those removed. The addresses that then remain no longer route for other machines.
  package func hide(_ given: [IPv4Prefix]) async throws(ControlPlaneError) -> [IPv4Prefix] {
    try await waitForHostAddresses()
    try dispatcher.declarations.checkUndeclared(hiding: given)
    let hidden: [IPv4Prefix] = try change { dispatcher, outbox throws(ControlPlaneError) in
      guard given.isEmpty else { return try dispatcher.hostAddresses.remove(given, &outbox) }
      dispatcher.firewall?.setGateway(false, of: dispatcher.hostAddresses.addresses, &outbox)
      let named: [IPv4Prefix] = dispatcher.networks?.reports.map(\.subnet) ?? []
      return try dispatcher.hostAddresses.removeUnclaimed(
        keeping: dispatcher.routers.filter { one in named.contains { $0.contains(one) } }, &outbox)
    }
    try await waitForFirewall(isUrgent: given.isEmpty)
    return hidden
  }

  /// Waits up to a second after a start. An earlier removal would miss the stored addresses.
  func waitForHostAddresses() async throws(ControlPlaneError) {
    try await wait(for: "the addresses of this host", timeout: .seconds(10)) {
      $0.hostAddresses.isRestored
    }
  }

  func prepareForDowngrade() {
    changeUnlessStopping { dispatcher, outbox in
      guard let gateways: [IPv4Prefix] = dispatcher.firewall?.gatewaySubnets else { return }
      dispatcher.hostAddresses.prepareForDowngrade(
        gateways: gateways, routers: dispatcher.routers, &outbox)
    }
  }

  /// Describes weft0 as an attachment. Returns nil while weft0 is missing.
  package func hostAttachment() -> AttachmentReport? {
    dispatcher.hostPort.attachment(with: dispatcher.hostAddresses.addresses)
  }
}

extension Dispatcher {
  /// Throws if a local container has one of the addresses, or another station answers for it.
  func checkFreeForHost(_ prefixes: [IPv4Prefix]) throws(ControlPlaneError) {
    let new: [IPv4Prefix] = prefixes.filter { !hostPort.addresses.contains($0.address) }
    try containers.checkNoneHas(new)
    if !new.isEmpty { try checkAnswers(to: sendQuery(new.map(\.address)), except: nil) }
  }

  /// The next hops of local containers' default routes.
  var routers: Set<IPv4Address> {
    Set(containers.ports.compactMap { containers.report(of: $0)?.gateway })
  }

  func removeHostAddresses() throws(ControlPlaneError) {
    _ = try run { outbox throws(ControlPlaneError) in try hostAddresses.remove([], &outbox) }
  }
}
