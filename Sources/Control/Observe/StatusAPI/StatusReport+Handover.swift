// SPDX-License-Identifier: Apache-2.0

package import HostAPI

extension StatusReport {
  /// Whether the daemon passes its memif clients and its tap to a successor, as 0.8.0 began to.
  package var handsOverPorts: Bool {
    let numbers: [Int] = version.split(separator: ".").compactMap { Int($0) }
    return !numbers.lexicographicallyPrecedes([0, 8])
  }

  /// Names what any handover from this daemon cuts off, because of its version.
  package func handoverLosses(among attachments: [AttachmentReport]) -> [String] {
    guard !handsOverPorts else { return [] }
    let restart: String = "restart the application afterwards"
    var losses: [String] = attachments.compactMap { port in
      if let memif: MemifReport = port.memif, memif.connected {
        let place: String = memif.socket == port.netns ? "" : " in \(port.netns)"
        return "disconnects the client of the memif port \(memif.socket)\(place): \(restart)"
      }
      guard let dpdk: DPDKReport = port.dpdk, dpdk.connected, dpdk.device.hasPrefix("net_vhost")
      else { return nil }
      // Those versions do not report which kind of rings a guest has.
      return "cuts off the guest of \(dpdk.device) if it has packed rings (packed=on): restart "
        + "such a guest afterwards"
    }
    if underlay.method == .memif {
      losses.append("disconnects the client of the memif underlay: \(restart)")
    }
    if underlay.method == .memif || underlay.method == .dpdk, let name = underlay.interface {
      losses.append(
        "removes the routes that were added by hand to \(name): add them again afterwards")
    }
    return losses.map { "a handover from weftd \(version) \($0)" }
  }
}
