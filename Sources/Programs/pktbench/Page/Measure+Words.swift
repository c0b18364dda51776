// SPDX-License-Identifier: Apache-2.0

import Foundation

/// A measure as a page says it.
extension Measure {
  private static let titles: [String: String] = [
    "stream.two-hosts.wire.x1": "TCP between containers, over a wire",
    "stream.two-hosts.x1": "TCP between containers of two hosts",
    "stream.one-host.x1": "TCP between containers of one host",
    "stream.outward.x1": "TCP from a container to the world",
    "stream.inward.x1": "TCP to a published port",
    "stream.host.x1": "TCP from the host to its container",
    "stream.two-hosts.encrypted.x1": "TCP, encrypted",
    "stream.two-hosts.encrypted.round-trip": "Round trip, encrypted",
    "encap.memif": "memif into VXLAN", "encap.dpdk": "vhost-user into VXLAN",
    "loss.memif": "memif into VXLAN, 0.5 % lost", "loss.memif.none": "memif into VXLAN, none lost",
    "encap": "AF_XDP into VXLAN", "pipeline.encapsulate": "A worker's encap",
    "pipeline.decapsulate": "A worker's decap", "pipeline.local": "A worker's bridging",
  ]

  private static let competitors: [String: String] = [
    "kernel-vxlan": "kernel VXLAN", "kernel-vxlan-rps": "kernel VXLAN with RPS",
    "kernel-bridge": "kernel bridge", "ovs-dpdk": "OVS-DPDK",
  ]

  /// What was measured, without the competitor.
  var title: String {
    var alone: Measure = self
    (alone.name, alone.against) = (Self.titles[name] ?? name, nil)
    return alone.subject
  }

  /// The competitor's name for people; empty without one.
  var competitor: String {
    guard let against else { return "" }
    let isInClear: Bool = name.contains("encrypted") && against.hasPrefix("kernel")
    return (Self.competitors[against] ?? against) + (isInClear ? ", in clear" : "")
  }

  /// The unit in which people say its figures, and how many of `unit` that is.
  var shownUnit: (name: String, size: Double) {
    switch Unit(rawValue: unit) {
    case .bytesPerSecond: ("Gbit/s", 1e9 / 8)
    case .framesPerSecond: ("Mframes/s", 1e6)
    default: (unit, 1)
    }
  }

  /// One of its figures, with that unit.
  func shown(_ value: Double) -> String { "\(digits(value / shownUnit.size)) \(shownUnit.name)" }

  /// How many cores the whole machine had busy for each side; nil if nobody looked.
  var busyCores: Sides? {
    guard !isSmallerBetter, let spent = perCPUSecond else { return nil }
    return Sides(
      ours: ours / spent.ours, theirs: theirs.flatMap { rate in spent.theirs.map { rate / $0 } })
  }
}

/// A number with three digits that count.
func digits(_ value: Double) -> String {
  String(format: abs(value) >= 100 ? "%.0f" : abs(value) >= 10 ? "%.1f" : "%.2f", value)
}
