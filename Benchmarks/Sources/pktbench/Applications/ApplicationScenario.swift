// SPDX-License-Identifier: Apache-2.0

import Workloads

/// `pktbench apps`: Redis and nginx between containers of two hosts of a default cluster.
enum ApplicationScenario: Scenario {
  /// A quantity that each sample yields. The raw value ends the result's name.
  enum Figure: String, CaseIterable {
    case rate = ""
    case p99 = ".p99"
    case cpu = ".cpu"
  }

  static let description = ScenarioDescription(
    name: "apps", abstract: "Redis and nginx between containers on two hosts with keys.",
    method: """
      METHOD
        Two daemons with host keys and default settings. Each host has one core, which its \
      container and its tunnel share. All networks take turns in each round.

        apps.redis-1, .redis-50  GET by redis-benchmark with 1 or 50 clients
        apps.nginx               wrk with 16 clients and a connection per request
        .busy                    each core also runs a process that only computes
        .policy, .service        the server is under a NetworkPolicy, or behind a service address; \
      measured with --against plain, which is Weft without
        .p99                     the 99th percentile of latency, as the client reports it
        .cpu                     both cores' time per request, with client and server but without \
      the busy processes

        kernel-vxlan does not encrypt, and kernel-wireguard encrypts on all cores of the machine. \
      Loads and competitors that are not installed are skipped.
      """,
    entries: nil,
    competitors: [
      "kernel-vxlan", "kernel-wireguard", "wireguard-go", "nebula", "plain", "other-build",
    ],
    defaultCompetitors: ["kernel-vxlan", "kernel-wireguard", "wireguard-go", "nebula"], pairs: 7,
    seconds: 1,
    needsRoot: true)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    let loads: [ApplicationLoad] = ApplicationLoad.allCases.filter { load in
      do { try load.check() } catch {
        run.report("skipping \(load.rawValue): \(error)")
        return false
      }
      return true
    }
    // With nothing to run, the first missing program is the error.
    if loads.isEmpty { try ApplicationLoad.redisOne.check() }
    let others: [ApplicationTestbed.Network] = try ApplicationTestbed.competitors(of: plan, in: run)
    let available: BenchmarkCores = try BenchmarkCores.available()
    let cores: [Int] = [available.generator, available.worker]
    let sides: [ApplicationTestbed] = try plan.schedule.start([.weft] + others) {
      try ApplicationTestbed($0, loads: loads, cores: HostCores(available), in: run)
    }
    // Let the daemons select an overlay.
    try run.wait(seconds: plan.schedule.warmUp(min(3, 5 * plan.seconds), ofEachStart: 1))
    var results: [BenchmarkResult] = []
    for busyCores in [[], cores] {
      let busy: [LabProcess] = try busyCores.map { core in
        let process = try LabProcess(
          "sha256sum", ["taskset", "-c", "\(core)", "sha256sum", "/dev/zero"],
          in: sides[0].installation.hosts.sides[0].host)
        run.atEnd { process.end() }
        return process
      }
      defer { for process in busy { process.end() } }
      for load in loads { results += try compare(sides, load, busy: busy, plan, in: run) }
    }
    for side in sides {
      for account in try side.installation.accounts() { run.report("\(side.network): \(account)") }
    }
    return try WireGuardGo.addingVersion(to: results)
  }

  /// Measures one load on all sides, and compares the first side with each of the others.
  private static func compare(
    _ sides: [ApplicationTestbed], _ load: ApplicationLoad, busy: [LabProcess],
    _ plan: ScenarioPlan, in run: ScenarioRun
  ) throws -> [BenchmarkResult] {
    let name: String = "apps.\(load.rawValue)" + (busy.isEmpty ? "" : ".busy")
    var calibrated: Set<ApplicationTestbed.Network> = []
    return try plan.schedule.takeTurns(sides, as: "\(name): round", in: run) { side in
      if load != .nginx, calibrated.insert(side.network).inserted {
        // Two short runs find the number of requests that fills a sample.
        for _ in 0..<2 { _ = try side.sample(load, seconds: plan.seconds / 10, busy: busy) }
      }
      return try side.sample(load, seconds: plan.seconds, busy: busy)
    } results: {
      try results(of: $0, on: sides, as: name)
    }
  }

  private static func results(
    of samples: [[[Figure: Sample]]], on sides: [ApplicationTestbed], as name: String
  ) throws -> [BenchmarkResult] {
    try Figure.allCases.flatMap { figure in
      try sides.indices.dropFirst(sides.count > 1 ? 1 : 0).map { index in
        let network: ApplicationTestbed.Network = sides[index].network
        let isFeature: Bool = network == .policy || network == .service
        let subject: PairedBenchmark.Parameters = .init(
          name: name + (isFeature ? ".\(network.rawValue)" : "") + figure.rawValue,
          against: index == 0 ? nil : isFeature ? "plain" : network.rawValue,
          unit: figure == .rate ? .requestsPerSecond : .microseconds)
        let ours: [Sample] = samples[isFeature ? index : 0].compactMap { $0[figure] }
        let theirs: [Sample] = samples[isFeature ? 0 : index].compactMap { $0[figure] }
        return try PairedBenchmark.measure(
          of: subject, from: zip(ours, theirs).map { .init(ours: $0, theirs: index > 0 ? $1 : nil) }
        )
      }
    }
  }
}
