// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import HostAPI
internal import HostComponents
internal import Inet
internal import Logging

extension ControlPlane {
  private static let firewallTimeout: Duration = .seconds(20)

  /// Waits until the changes so far are installed in nftables, or have failed.
  ///
  /// `isUrgent` also replaces the rules of a previous daemon, which otherwise stay for a while.
  func waitForFirewall(isUrgent: Bool = false) async throws(ControlPlaneError) {
    if isUrgent { try change { $0.firewall?.flush(&$1) } }
    guard let sync: Int = dispatcher.firewall?.nextSync else { return }
    try await wait(for: "nftables to take the rules", timeout: Self.firewallTimeout) {
      $0.firewall?.hasFinished(sync: sync) != false
    }
  }

  /// Waits until the firewall stops masquerading external clients of a new pod. Until then policies
  /// would mistake them for the node.
  func waitForFirewall(toKnow pod: AttachmentReport) async throws(ControlPlaneError) {
    try await wait(for: "nftables to take a pod's rules", timeout: Self.firewallTimeout) {
      dispatcher in
      !pod.addresses.contains { dispatcher.firewall?.isPending(pod: $0.address) == true }
    }
  }
}

extension Dispatcher {
  func requireFirewall() throws(ControlPlaneError) -> FirewallController {
    guard let firewall else {
      throw .noFirewall(
        "firewall management is disabled; set firewall.enabled = true and restart weftd")
    }
    return firewall
  }
}
