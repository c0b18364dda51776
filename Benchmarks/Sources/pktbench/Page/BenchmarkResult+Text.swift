// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Display names and units for HTML and Markdown reports.
extension BenchmarkResult {
  private static let titles: [String: String] = [
    "stream.two-hosts.wire.x1": "TCP between two hosts, in clear, over a wire",
    "stream.two-hosts.x1": "TCP between two hosts, in clear, over a veth",
    "stream.one-host.x1": "TCP between containers of one host",
    "stream.outward.x1": "TCP from a container to the world, in clear",
    "stream.inward.x1": "TCP to a published port",
    "stream.host.x1": "TCP from the host to its container",
    "stream.two-hosts.encrypted.x1": "TCP between two hosts, encrypted, over a veth",
    "stream.two-hosts.encrypted.wire.x1": "TCP between two hosts, encrypted, over a wire",
    "cost.memory": "Memory",
    "stream.two-hosts.encrypted.round-trip": "Round trip, encrypted",
    "encap.memif": "memif into VXLAN", "encap.dpdk": "vhost-user into VXLAN",
    "loss.memif": "memif into VXLAN, 0.5 % lost", "loss.memif.none": "memif into VXLAN, none lost",
    "encap": "AF_XDP into VXLAN", "pipeline.encapsulate": "A worker's encap",
    "pipeline.decapsulate": "A worker's decap", "pipeline.local": "A worker's bridging",
    "stream.two-hosts.x4": "TCP between two hosts, in clear, four streams",
    "stream.two-hosts.both-ways.x1": "TCP between two hosts, in clear, both ways",
    "decap.memif": "VXLAN into memif", "bridge.memif": "memif to memif",
    "encap.memif.encrypted": "memif into VXLAN, encrypted",
    "decap.memif.encrypted": "VXLAN into memif, encrypted",
    "encap.memif.policy": "memif into VXLAN, under a policy", "decap.dpdk": "VXLAN into vhost-user",
    "encap.encrypted": "AF_XDP into sleeve, encrypted",
    "decap": "VXLAN into AF_XDP", "bridge": "AF_XDP to AF_XDP",
    "loss": "AF_XDP into VXLAN, 0.5 % lost", "loss.none": "AF_XDP into VXLAN, none lost",
    "loss.path": "The path, 0.5 % lost", "loss.path.none": "The path, none lost",
    "workers.curve": "Encap without ports", "table.lookup": "A look-up",
    "publish": "A change is published", "publish.cost": "A worker, under changes",
    "idle": "An idle worker", "idle.daemon": "An idle daemon",
    "connections.service": "Connections to a service", "connections.policy": "TCP under a policy",
    "connections.service-stream": "TCP through a service",
    "connections.decision": "A decision by 1,000 rules",
    "names": "Queries", "names.p99": "A query at half that load, p99",
    "addresses": "An allocation", "addresses.net": "An allocation, less an idle request",
    "addresses.crowd": "Allocations for 64 callers",
    "crowd.stop": "A stream's pause, stop and start", "crowd.kill": "A stream's pause, kill -9",
  ]

  private static let competitors: [String: String] = [
    "kernel-vxlan": "kernel VXLAN", "kernel-vxlan-rps": "kernel VXLAN with RPS",
    "kernel-bridge": "kernel bridge", "ovs-dpdk": "OVS-DPDK", "vpp": "VPP",
    "plain": "Weft without", "few": "Weft with 1,000", "sqlite": "a bare durable write",
    "iptables": "DNAT on Weft", "c-probe": "plain C", "nebula": "Nebula",
    "kernel-wireguard": "kernel WireGuard, on all cores", "vxlan": "Weft's VXLAN, in clear",
    "esp": "Weft's ESP",
  ]

  /// Whether the competitor is an alternative to Weft rather than a synthetic baseline.
  var hasRealCompetitor: Bool {
    let yardsticks: Set<String> = [
      "plain", "few", "sqlite", "c-probe", "one-worker", "alone", "libsodium", "vxlan", "esp",
    ]
    return against.map { !yardsticks.contains($0) } ?? false && !name.hasPrefix("publish")
  }

  /// What was measured, without the competitor.
  var title: String {
    var alone: BenchmarkResult = self
    (alone.name, alone.against) = (Self.titles[name] ?? partTitle ?? name, nil)
    alone.entries = nil
    let size: String = entries.map { ", \($0) \(entriesWord)" } ?? ""
    return alone.subject + size
  }

  /// Whether this figure only accompanies another, as a percentile does an application's rate.
  var isApplicationDetail: Bool {
    name.hasPrefix("apps.") && isSmallerBetter || name.hasPrefix("cost.") && name.contains(".p")
      || name.hasPrefix("full-network.") && (name.contains(".p") || name.hasSuffix(".streams"))
  }

  private var partTitle: String? {
    let words: [String] = name.split(separator: ".").map { String($0) }
    if words.count > 1, words[0] == "apps", let load = ApplicationLoad(rawValue: words[1]) {
      let phrases: [String: String] = [
        "busy": "busy host", "policy": "under a policy", "service": "through a service",
        "cpu": "CPU time per request",
      ]
      return ([load.title] + words[2...].map { phrases[$0] ?? $0 }).joined(separator: ", ")
    }
    if words.count > 1, words[0] == "cost", let load = FixedLoad(rawValue: words[1]) {
      return
        ([load.title] + words[2...].map { $0 == "shared" ? "shared core" : "round trip \($0)" })
        .joined(separator: ", ")
    }
    if words.count > 2, words[0] == "full-network" {
      let phrases: [String: String] = [
        "worker": "Full worker", "card": "Full card", "round-trip": "round trip", "redis": "Redis",
        "streams": "32 streams", "share": "one stream beside 32",
      ]
      return words[1...].map { phrases[$0] ?? $0 }.joined(separator: ", ")
    }
    if words.count > 1, ["scaling", "cluster"].contains(words[0]) {
      let phrases: [String: String] = [
        "scaling": "Encrypted TCP", "cluster": "TCP", "wire": "over a wire", "x1": "one stream",
        "out": "to the other host", "in": "from the other host", "round-trip": "round trip",
      ]
      return words.map { phrases[$0] ?? ($0.hasPrefix("x") ? "\($0.dropFirst()) streams" : $0) }
        .joined(separator: ", ")
    }
    if let match = name.wholeMatch(of: /(seal|open)-(.+)/) {
      return "\(match.1 == "seal" ? "Encrypting" : "Decrypting") by \(match.2)"
    }
    if let match = name.wholeMatch(of: /lossless\..+\.(\d+)/) {
      return "Trials without loss at \(match.1) %"
    }
    return stage.map { "Stage \($0)" }
      ?? latencyPoint.map { "Latency at \($0.load) %, \($0.percentile)" }
  }

  /// The competitor's display name, or an empty string.
  var competitor: String {
    guard let against else { return "" }
    if name == "connections.service", against == "kernel-vxlan" { return "DNAT on kernel VXLAN" }
    let isEncrypted: Bool =
      name.contains("encrypted") || name.hasPrefix("apps.") || name.hasPrefix("full-network.")
      || name.hasPrefix("scaling.")
    let isInClear: Bool =
      isEncrypted && against.hasPrefix("kernel") && against != RoutedTunnelHost.kernelWireGuard
    return (Self.competitors[against] ?? against) + (isInClear ? ", in clear" : "")
  }

  /// The display unit, and its size as a multiple of `unit`.
  var shownUnit: (name: String, size: Double) {
    switch Unit(rawValue: unit) {
    case .bytesPerSecond: ("Gbit/s", 1e9 / 8)
    case .framesPerSecond: ("Mframes/s", 1e6)
    case .requestsPerSecond where name.hasPrefix("full-network."): (unit, 1)
    case .connectionsPerSecond, .queriesPerSecond, .requestsPerSecond: ("k " + unit, 1e3)
    default: (unit, 1)
    }
  }

  /// Formats a value in the display unit.
  func shown(_ value: Double) -> String { "\(digits(value / shownUnit.size)) \(shownUnit.name)" }

  /// The average number of busy cores for each side, if CPU time was measured.
  var busyCores: ValuePair? {
    guard !isSmallerBetter, name != "names", let spent = perCPUSecond else { return nil }
    return ValuePair(
      ours: ours / spent.ours, theirs: theirs.flatMap { rate in spent.theirs.map { rate / $0 } })
  }
}

/// Formats a number with about three significant digits.
func digits(_ value: Double) -> String { digits(value, fineBelow: 1) }

/// Formats a number with at most two decimals, or with more if it is smaller than `limit`.
func digits(_ value: Double, fineBelow limit: Double) -> String {
  let thresholds: [Double] = [100, 10] + (value == 0 ? [] : [limit, limit / 10])
  return String(format: "%.\(thresholds.count { abs(value) < $0 })f", value)
}
