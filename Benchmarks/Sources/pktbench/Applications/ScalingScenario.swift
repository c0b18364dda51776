// SPDX-License-Identifier: Apache-2.0

import Forwarding
import HostNetwork
import Workloads

/// `pktbench scaling`: the encrypted rate of complete daemons by their number of workers.
enum ScalingScenario: Scenario {
  private static let tunnels: [String] = [
    "kernel-vxlan", "kernel-wireguard", "wireguard-go", "nebula",
  ]

  static let description = ScenarioDescription(
    name: "scaling", abstract: "Encrypted TCP with 1, 2, 4, … workers, on two hosts with keys.",
    method: """
      METHOD
        Two daemons with host keys. At each step, a host has as many cores as workers, up to half \
      of this machine, and physical cores before their further threads. The host's container and \
      its tunnel share these cores. The result is the sum of all CUBIC streams from one container \
      to the other, after a warm-up of half of --seconds. All networks take turns in each round. \
      --html draws the curves.

        scaling.x1    one stream, which stays on one worker
        scaling.x64   64 streams, with a thread for each core at both ends

        wireguard-go and Nebula get the same cores, and Nebula a routine for each. kernel-vxlan \
      runs on them too, and does not encrypt. kernel-wireguard cannot be confined: it encrypts on \
      all cores that are online, and is compared only on the whole machine. other-build is the \
      weftd in WEFT_OTHER_WEFTD. Tunnels that are not installed are skipped.

        The hosts share this machine's memory and caches, and a veth connects them; see --wire. \
      `pktbench cluster` measures real hosts and cards.
      """,
    entries: nil,
    workers: NumericOptionSpec(
      range: 1...SnapshotMemory.workerCountMax, fallback: [], unit: "workers"),
    streamCounts: NumericOptionSpec(range: 1...256, fallback: [1, 64], unit: "streams"),
    competitors: tunnels + ["other-build"], defaultCompetitors: tunnels, pairs: 5, seconds: 2,
    needsRoot: true)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    let cores: HostCores = try HostCores.halves()
    let steps: [Int] = try steps(plan.workers, coresOfHost: cores.count)
    let others: [ApplicationTestbed.Network] = try ApplicationTestbed.competitors(of: plan, in: run)
    SystemInfo.raiseOpenFileLimit()
    let results: [BenchmarkResult] = try steps.flatMap { count in
      try compare(
        with: others.filter { $0 != .kernelWireGuard || count == cores.count },
        on: cores.prefix(count), plan, in: run)
    }
    return try WireGuardGo.addingVersion(to: results.grouped { $0.name }.flatMap { $0 })
  }

  /// Returns the numbers of workers in ascending order.
  static func steps(_ requested: [Int], coresOfHost: Int) throws(ScenarioError) -> [Int] {
    guard let most = requested.max() else { return WorkersScenario.counts(coreCount: coresOfHost) }
    guard most <= coresOfHost else {
      throw ScenarioError(
        .unavailable,
        "--workers: two hosts with \(most) workers need \(2 * most) cores; accepted with the cores "
          + "of this process: at most \(coresOfHost)")
    }
    return requested.sorted()
  }

  private static func compare(
    with others: [ApplicationTestbed.Network], on cores: HostCores, _ plan: ScenarioPlan,
    in run: ScenarioRun
  ) throws -> [BenchmarkResult] {
    run.report("the hosts have the cores \(cores.byHost[0]) and \(cores.byHost[1])")
    let setting: StreamSetting = plan.streams ?? StreamSetting()
    let sides: [ApplicationTestbed] = try plan.schedule.start([.weft] + others) {
      try ApplicationTestbed($0, loads: [], cores: cores, setting: setting, in: run)
    }
    defer { for side in sides { side.installation.close() } }
    // Let the tunnels connect, and the daemons select an overlay and test their lanes.
    let warmUp: Double = plan.schedule.warmUp(min(2, plan.seconds), ofEachStart: 0.5)
    for side in sides { _ = try sample(side.installation, streams: 1, seconds: warmUp, in: run) }
    let results: [BenchmarkResult] = try setting.counts.flatMap { streams in
      let name: String = "scaling\(setting.link == .wire ? ".wire" : "").x\(streams)"
      return try plan.schedule.takeTurns(sides, as: "\(name): round", in: run) {
        try sample($0.installation, streams: streams, seconds: plan.seconds, in: run)
      } results: {
        try ApplicationTestbed.results(of: $0, on: sides, as: name, unit: .bytesPerSecond)
      }
    }
    for side in sides {
      for account in try side.installation.accounts() { run.report("\(side.network): \(account)") }
    }
    return results.map {
      var result: BenchmarkResult = $0
      result.workers = cores.count
      return result
    }
  }

  private static func sample(
    _ testbed: EndToEndTestbed, streams: Int, seconds: Double, in run: ScenarioRun
  ) throws -> Sample {
    let group = try TCPStreamGroup(
      count: streams, along: testbed.courses(count: 1)[0], cores: testbed.cores, in: run)
    group.start()
    try run.wait(seconds: seconds / 2)
    let (start, before): (UInt64, Double) = (Stopwatch.now, group.receivedBytes)
    let busy: Double? = try TCPTestStream.Schedule(begin: start, end: start + UInt64(seconds * 1e9))
      .busySeconds(in: run)
    let sample = Sample(
      frames: Int(group.receivedBytes - before), seconds: Double(Stopwatch.now - start) / 1e9,
      cpuSeconds: busy)
    try group.stop()
    return sample
  }
}
