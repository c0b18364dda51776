// SPDX-License-Identifier: Apache-2.0

extension Dispatcher {
  /// Runs something with the firewall, and what follows from it.
  mutating func withFirewall(
    _ body: (inout Firewall, inout Outbox) throws(ControlPlaneError) -> Void
  ) throws(ControlPlaneError) {
    guard var changed = firewall else {
      throw .noFirewall(
        "this weftd leaves the packet filter alone; set firewall.enabled = true and restart it")
    }
    var outbox = Outbox()
    try body(&changed, &outbox)
    firewall = changed
    pass(&outbox)
  }
}
