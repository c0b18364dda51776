// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Foundation
import Workloads

/// `pktbench connections`: the overhead of network policies and services.
enum FilterOverheadScenario: Scenario {
  enum Competitor: String, CaseIterable {
    case plain, iptables, nftables
    case kernel = "kernel-vxlan"
  }

  static let description = ScenarioDescription(
    name: "connections",
    abstract: "Policy and service performance, compared with iptables and nftables.",
    method: """
      METHOD
        A client on one host connects to 16 replicas on another, through full daemons with \
      isolation.

        connections.service         connections per second to a service, 32 in flight, each \
      receiving one byte. iptables uses kube-proxy-style DNAT rules over the same daemons; \
      kernel-vxlan uses them over a kernel bridge and VXLAN. The matching rules are in the middle \
      of --entries services; Weft has one service.
        connections.policy          a stream with a policy; plain has none
        connections.service-stream  a stream through a service; plain connects directly
        connections.decision        the cost of evaluating 1,000 rules for a connection's first \
      frame, against an nftables lookup in a set of that size. Needs the microbenchmarks binary \
      next to pktbench.
      """,
    entries: NumericOptionSpec(range: 1...50_000, fallback: [1, 5000], unit: "services"),
    entriesMeaning: "Services in the iptables ruleset",
    competitors: Competitor.allCases.map(\.rawValue),
    defaultCompetitors: [Competitor.plain, .iptables, .kernel].map(\.rawValue), pairs: 5,
    seconds: 1,
    needsRoot: true)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    let competitors: [Competitor] = plan.against.compactMap(Competitor.init)
    if competitors.contains(.iptables) || competitors.contains(.kernel) {
      try ExternalTool.require("iptables")
    }
    func compare(
      _ name: String, _ unit: BenchmarkResult.Unit, entries: Int? = nil, _ competitor: Competitor?,
      ours: () throws -> Sample, theirs: (() throws -> Sample)?
    ) throws -> BenchmarkResult {
      let subject: PairedBenchmark.Parameters = .init(
        name: "connections.\(name)", entries: entries, against: competitor?.rawValue, unit: unit)
      return try PairedBenchmark(subject: subject, schedule: plan.schedule)
        .measure(in: run, ours: ours, theirs: theirs)
    }
    var measures: [BenchmarkResult] = []
    if competitors.contains(.nftables) {
      let (program, netns): (String, LabNamespace) = (
        try DaemonPair.path(of: "microbenchmarks"), try LabNamespace("nft")
      )
      measures.append(
        try compare(
          "decision", .nanosecondsPerFrame, .nftables,
          ours: { try decision(by: program, in: netns) },
          theirs: { try lookUpInSet(in: netns) }))
      if competitors == [.nftables] { return measures }
    }
    let weft = try ServiceTestbed(isWeft: true, seconds: plan.seconds, in: run)
    defer { weft.close() }
    if competitors.contains(.plain) {
      let direct = { try weft.stream(to: nil) }
      measures.append(
        try compare("policy", .bytesPerSecond, .plain, ours: weft.streamUnderPolicy, theirs: direct)
      )
      try weft.makeStreamService()
      let served = { try weft.stream(to: ServiceTestbed.streamService) }
      measures.append(
        try compare("service-stream", .bytesPerSecond, .plain, ours: served, theirs: direct))
    }
    try weft.makeService()
    let ours = { try weft.connections(to: ServiceTestbed.service) }
    if competitors.isEmpty {
      return [try compare("service", .connectionsPerSecond, nil, ours: ours, theirs: nil)]
    }
    for competitor in competitors where competitor == .iptables || competitor == .kernel {
      let network: ServiceTestbed =
        competitor == .iptables
        ? weft : try ServiceTestbed(isWeft: false, seconds: plan.seconds, in: run)
      defer { if competitor == .kernel { network.close() } }
      for count in plan.entries {
        try network.setDNAT(serviceCount: count)
        let theirs = { try network.connections(to: ServiceTestbed.translated) }
        measures.append(
          try compare(
            "service", .connectionsPerSecond, entries: count, competitor, ours: ours, theirs: theirs
          ))
      }
      try network.setDNAT(serviceCount: 0)
    }
    return measures
  }

  /// Measures the extra nanoseconds for a worker to evaluate rules and create a conntrack entry.
  private static func decision(by program: String, in netns: LabNamespace) throws -> Sample {
    let names: [String] = ["unfiltered", "opened"].map { "Dataplane.connections.\($0)" }
    let times: [Double] = try netns.output(of: [program, "time"] + names).split(separator: "\n")
      .compactMap {
        $0.split(whereSeparator: \.isWhitespace).dropFirst().first.flatMap(Double.init)
      }
    guard times.count == 2 else { throw ScenarioError(.failed, "\(program) has no times") }
    return Sample(value: max(1, times[1] - times[0]))
  }

  /// Measures the extra nanoseconds for the same rules as an nftables set, using loopback UDP.
  private static func lookUpInSet(in netns: LabNamespace) throws -> Sample {
    try netns.run("ip link set lo up", "ip address replace 10.33.0.1/32 dev lo")
    let elements: [String] = (0..<1000).map {
      "10.\(33 + $0 >> 7).\($0 * 2 & 255).0/24 . \(2000 - $0 * 2)"
    }
    let rule: String = "ip saddr . udp dport { \(elements.joined(separator: ",")) } accept"
    let times: [Double] = try ["accept", rule].map { body in
      let chain: String =
        "chain arriving { type filter hook input priority 0; policy drop; \(body); }"
      try netns.output(of: ["nft", "flush ruleset; table ip bench { \(chain); }"])
      return try netns.visit {
        let socket: Int32 = claboratory_open_datagrams(0x0A21_0001, 0x0A21_0001, 2000)
        defer { close(socket) }
        let all: [Double] = try (UInt64(0)..<50_000).map {
          let time: Int64 = claboratory_ping(socket, $0, 8)
          guard time >= 0 else { throw ScenarioError(.failed, "nftables: errno \(-time)") }
          return Double(time)
        }
        return SampleStatistics(all)?.median ?? 0
      }
    }
    return Sample(value: max(1, times[1] - times[0]))
  }
}
