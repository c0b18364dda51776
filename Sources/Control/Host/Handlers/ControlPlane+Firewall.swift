// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Dispatch
internal import HostAPI
internal import HostComponents
internal import Inet
internal import Logging

extension ControlPlane {
  func requireFirewall() throws(ControlPlaneError) -> FirewallController {
    guard let firewall = dispatcher.firewall else {
      throw .noFirewall(
        "firewall management is disabled; set firewall.enabled = true and restart weftd")
    }
    return firewall
  }

  /// Changes the desired firewall state and waits until it has been applied or has failed.
  func changeFirewall(
    _ body: (FirewallController, inout EventOutbox) throws(ControlPlaneError) -> Void
  ) async throws(ControlPlaneError) {
    if isStopping { throw .stopping }
    let firewall: FirewallController = try requireFirewall()
    try dispatcher.run { outbox throws(ControlPlaneError) in try body(firewall, &outbox) }
    if !firewall.isReported { dispatcher.run { firewall.reconcile(&$0) } }
    settle()
    await awaitPacketFilter()
  }

  /// Waits up to 10 s for the running firewall sync to finish.
  func awaitPacketFilter() async {
    for _ in 0..<2000 {
      guard dispatcher.firewall?.isChecking == true, !isStopping,
        (try? await Task.sleep(for: .milliseconds(5))) != nil
      else { return }
    }
  }

  /// Waits up to 10 s until the firewall stops masquerading external clients of a new pod. Until
  /// then policies would mistake them for the node.
  func awaitPacketFilter(for report: AttachmentReport) async {
    for _ in 0..<2000 {
      let isPending = report.addresses.contains {
        dispatcher.firewall?.isPending(pod: $0.address) == true
      }
      guard isPending, !isStopping, (try? await Task.sleep(for: .milliseconds(5))) != nil
      else { return }
    }
  }
}
