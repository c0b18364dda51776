// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Foundation

/// `pktbench connections`: what policies and services cost.
enum ConnectionsScenario: Scenario {
  /// Whom it is compared with.
  enum Rival: String, CaseIterable {
    case plain, iptables, nftables
    case kernel = "kernel-vxlan"
  }

  static let description: ScenarioDescription = ScenarioDescription(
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
    entries: NumberSetting(range: 1...50_000, fallback: [1, 5000], unit: "services"),
    entriesMeaning: "Services in the iptables ruleset",
    competitors: Rival.allCases.map(\.rawValue),
    usualCompetitors: [Rival.plain, .iptables, .kernel].map(\.rawValue), pairs: 5, seconds: 1,
    needsRoot: true)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [Measure] {
    let rivals: [Rival] = plan.against.compactMap(Rival.init)
    if rivals.contains(.iptables) || rivals.contains(.kernel) { try Tool.require("iptables") }
    func compare(
      _ name: String, _ unit: Measure.Unit, entries: Int? = nil, _ rival: Rival?,
      ours: () throws -> Sample, theirs: (() throws -> Sample)?
    ) throws -> Measure {
      let subject: AlternatingPairs.Subject = .init(
        name: "connections.\(name)", entries: entries, against: rival?.rawValue, unit: unit)
      return try AlternatingPairs(subject: subject, count: plan.pairs)
        .measure(in: run, ours: ours, theirs: theirs)
    }
    var measures: [Measure] = []
    if rivals.contains(.nftables) {
      let (program, room): (String, Room) = (
        try DaemonPair.path(of: "microbenchmarks"), try Room("nft")
      )
      measures.append(
        try compare(
          "decision", .nanosecondsPerFrame, .nftables,
          ours: { try decision(by: program, in: room) },
          theirs: { try lookUpInSet(in: room) }))
      if rivals == [.nftables] { return measures }
    }
    let weft: ServedNetwork = try ServedNetwork(isWeft: true, seconds: plan.seconds, in: run)
    defer { weft.close() }
    if rivals.contains(.plain) {
      let direct = { try weft.stream(to: nil) }
      measures.append(
        try compare("policy", .bytesPerSecond, .plain, ours: weft.streamUnderPolicy, theirs: direct)
      )
      try weft.makeStreamService()
      let served = { try weft.stream(to: ServedNetwork.streamService) }
      measures.append(
        try compare("service-stream", .bytesPerSecond, .plain, ours: served, theirs: direct))
    }
    try weft.makeService()
    let ours = { try weft.connections(to: ServedNetwork.service) }
    if rivals.isEmpty {
      return [try compare("service", .connectionsPerSecond, nil, ours: ours, theirs: nil)]
    }
    for rival in rivals where rival == .iptables || rival == .kernel {
      let network: ServedNetwork =
        rival == .iptables ? weft : try ServedNetwork(isWeft: false, seconds: plan.seconds, in: run)
      defer { if rival == .kernel { network.close() } }
      for count in plan.entries {
        try network.setDNAT(serviceCount: count)
        let theirs = { try network.connections(to: ServedNetwork.translated) }
        measures.append(
          try compare(
            "service", .connectionsPerSecond, entries: count, rival, ours: ours, theirs: theirs))
      }
      try network.setDNAT(serviceCount: 0)
    }
    return measures
  }

  /// What it adds to a frame that a worker decides and enters its connection.
  private static func decision(by program: String, in room: Room) throws -> Sample {
    let names: [String] = ["unfiltered", "opened"].map { "Dataplane.connections.\($0)" }
    let times: [Double] = try room.output(of: [program, "time"] + names).split(separator: "\n")
      .compactMap {
        $0.split(whereSeparator: \.isWhitespace).dropFirst().first.flatMap(Double.init)
      }
    guard times.count == 2 else { throw ScenarioError(.failed, "\(program) has no times") }
    return Sample(value: max(1, times[1] - times[0]))
  }

  /// The same for that benchmark's rules as one set of nftables, by datagrams to oneself.
  private static func lookUpInSet(in room: Room) throws -> Sample {
    try room.run("ip link set lo up", "ip address replace 10.33.0.1/32 dev lo")
    let elements: [String] = (0..<1000).map {
      "10.\(33 + $0 >> 7).\($0 * 2 & 255).0/24 . \(2000 - $0 * 2)"
    }
    let rule: String = "ip saddr . udp dport { \(elements.joined(separator: ",")) } accept"
    let times: [Double] = try ["accept", rule].map { body in
      let chain: String =
        "chain arriving { type filter hook input priority 0; policy drop; \(body); }"
      try room.output(of: ["nft", "flush ruleset; table ip bench { \(chain); }"])
      return try room.visit {
        let socket: Int32 = claboratory_open_datagrams(0x0A21_0001, 0x0A21_0001, 2000)
        defer { close(socket) }
        let all: [Double] = try (UInt64(0)..<50_000).map {
          let time: Int64 = claboratory_ping(socket, $0, 8)
          guard time >= 0 else { throw ScenarioError(.failed, "nftables: errno \(-time)") }
          return Double(time)
        }
        return Spread(all)?.median ?? 0
      }
    }
    return Sample(value: max(1, times[1] - times[0]))
  }
}
