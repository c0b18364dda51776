// SPDX-License-Identifier: Apache-2.0

import Workloads

/// `pktbench full-network`: what other traffic gets while streams fill the network.
enum FullNetworkScenario: Scenario {
  static let description = ScenarioDescription(
    name: "full-network", abstract: "Calls and shares beside 32 streams, on two hosts with keys.",
    method: """
      METHOD
        Two daemons with host keys and default settings. Each host has one core, which its two \
      containers and its tunnel share. One container uploads with 32 CUBIC streams. All networks \
      take turns in each round.

        The figures are those of the steady state: TCP needs seconds to converge, so the streams \
      first run for 10 times --seconds (5 s by default, at least 1 s and at most 30 s). The share \
      is then taken over 4 times --seconds, and the pings and Redis take --seconds each.

        full-network.worker  the cores limit the streams
        full-network.card    the sender's interface does: 200 Mbit/s, a FIFO of 1,000 packets
        .round-trip          the median of pings from the uploading container
        .redis, .p50, .p99   one GET at a time from the other container
        .share               one stream of the other container; 50 % is fair
        .streams             the rate of the 32 streams during the pings

        kernel-vxlan does not encrypt, and kernel-wireguard encrypts on all cores of the machine. \
      other-build is the weftd in WEFT_OTHER_WEFTD. Tunnels that are not installed are skipped.
      """,
    entries: nil,
    competitors: ["kernel-vxlan", "kernel-wireguard", "wireguard-go", "nebula", "other-build"],
    defaultCompetitors: ["kernel-vxlan", "kernel-wireguard", "wireguard-go", "nebula"], pairs: 7,
    seconds: 0.5,
    needsRoot: true)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    try ExternalTool.require("redis-server")
    try ExternalTool.require("ping", package: "iputils-ping")
    let others: [ApplicationTestbed.Network] = try ApplicationTestbed.competitors(of: plan, in: run)
    let cores: BenchmarkCores = try BenchmarkCores.available()
    let sides: [ApplicationTestbed] = try plan.schedule.start([.weft] + others) {
      try ApplicationTestbed($0, loads: [.redisOne], cores: HostCores(cores), in: run)
    }
    var loads: [ApplicationTestbed.Network: FullNetworkLoad] = [:]
    for side in sides { loads[side.network] = try FullNetworkLoad(on: side.installation, in: run) }
    func compare(limit: String) throws -> [BenchmarkResult] {
      try ApplicationTestbed.compare(sides, as: "full-network.\(limit)", plan, in: run) {
        try loads[$0.network]?.sample(seconds: plan.seconds) ?? []
      }
    }
    // Let the daemons select an overlay.
    try run.wait(seconds: plan.schedule.warmUp(min(3, 5 * plan.seconds), ofEachStart: 1))
    var results: [BenchmarkResult] = try compare(limit: "worker")
    for side in sides {
      try side.installation.hosts.sides[0].host.run(
        "tc qdisc add dev port1 root handle 1: tbf rate 200mbit burst 256k limit 1m",
        "tc qdisc add dev port1 parent 1:1 pfifo limit 1000")
    }
    results += try compare(limit: "card")
    for side in sides {
      for account in try side.installation.accounts() { run.report("\(side.network): \(account)") }
    }
    return try WireGuardGo.addingVersion(to: results)
  }
}
