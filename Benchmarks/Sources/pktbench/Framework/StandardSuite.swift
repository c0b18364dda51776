// SPDX-License-Identifier: Apache-2.0

import Workloads

/// The sequence of benchmarks that `pktbench all` runs.
struct StandardSuite {
  /// One run of a scenario.
  struct Step: Sendable {
    let title: String
    let scenario: any Scenario.Type
    /// The options, including competitors that may not be installed.
    let requested: ScenarioRequest
    /// The approximate number of samples per requested pair, for estimating the run time.
    let samples: Double
    /// A factor applied to the suite's sample duration.
    var brevity: Double = 1
    /// The approximate setup time in seconds.
    var setUp: Double = 5
    /// Programs or competitors. The step is skipped if all of them are missing.
    var tools: [String] = []
  }

  static let defaultSteps: [Step] = [
    Step(
      title: "Redis and nginx", scenario: ApplicationScenario.self,
      requested: .init(against: ["kernel-vxlan", "kernel-wireguard", "wireguard-go", "nebula"]),
      samples: 28,
      tools: ["redis-server", "nginx"]),
    Step(
      title: "cost at fixed loads", scenario: CostScenario.self,
      requested: .init(against: ["wireguard-go"]), samples: 24, brevity: 2, setUp: 15),
    Step(
      title: "a full network", scenario: FullNetworkScenario.self,
      requested: .init(against: ["kernel-vxlan", "kernel-wireguard", "wireguard-go", "nebula"]),
      samples: 140,
      tools: ["redis-server"]),
    stream(
      "TCP over a wire, encrypted", .init(isWire: true), isEncrypted: true,
      against: ["kernel-vxlan", "kernel-wireguard", "wireguard-go"], samples: 10),
    stream("TCP over a wire", .init(isWire: true), against: ["kernel-vxlan"], samples: 4),
    stream(
      "TCP on each path", .init(paths: [.overlay, .local, .outward, .inward, .host]),
      against: ["kernel-vxlan", "kernel-bridge"], samples: 20),
    stream(
      "TCP, encrypted", isEncrypted: true,
      against: ["kernel-vxlan", "kernel-wireguard", "wireguard-go"], samples: 10),
    stream(
      "round trips, encrypted", .init(isRoundTrip: true), isEncrypted: true,
      against: ["kernel-vxlan", "kernel-wireguard", "wireguard-go"], samples: 8),
    memif(
      "memif into VXLAN, by frame size", EncapScenario.self, sizes: [64, 256, 512, 1024, 1400],
      against: ["vpp", "ovs-dpdk", "testpmd"], samples: 52),
    memif(
      "memif into VXLAN, by flows", EncapScenario.self, flows: [100, 10_000, 60_000],
      against: ["vpp", "ovs-dpdk"], samples: 24),
    memif(
      "loss, and latency under load", LossScenario.self, ring: 4096, against: ["vpp", "ovs-dpdk"],
      samples: 120),
    Step(
      title: "AF_XDP into VXLAN", scenario: EncapScenario.self,
      requested: .init(sizes: [64], against: ["kernel-vxlan-rps"]), samples: 3),
    Step(
      title: "AF_XDP, encrypted", scenario: EncapScenario.self,
      requested: .init(
        sizes: [64, 1400], isEncrypted: true, against: ["kernel-vxlan-rps", "vxlan"]),
      samples: 12),
    Step(
      title: "one worker's stages, by stations", scenario: PipelineScenario.self,
      requested: .init(sizes: [64], entries: [16, 1024, 65_536], against: []), samples: 20,
      brevity: 0.3),
    Step(
      title: "by workers", scenario: WorkersScenario.self, requested: .init(against: []), samples: 4
    ),
  ]

  /// The additional steps of `--full`, for the tables in `docs/reference/performance.md`.
  static let furtherSteps: [Step] = [
    Step(
      title: "Redis and nginx, with a policy or a service", scenario: ApplicationScenario.self,
      requested: .init(against: ["plain"]), samples: 21, tools: ["redis-server", "nginx"]),
    Step(
      title: "TCP, encrypted, by workers", scenario: ScalingScenario.self, requested: .init(),
      samples: 48, brevity: 2, setUp: 20),
    stream("TCP, four streams", .init(counts: [4]), against: ["kernel-vxlan"], samples: 4),
    memif(
      "VXLAN into memif", DecapScenario.self, against: ["vpp", "ovs-dpdk", "testpmd"], samples: 11),
    memif(
      "memif to memif", BridgeScenario.self, against: ["vpp", "ovs-dpdk", "testpmd"], samples: 11),
    Step(
      title: "memif, encrypted", scenario: EncapScenario.self,
      requested: .init(
        isEncrypted: true, against: ["vpp", "plain"],
        sharedMemory: .init(ports: .memif, client: .own)), samples: 12),
    Step(
      title: "memif, decrypted", scenario: DecapScenario.self,
      requested: .init(isEncrypted: true, against: ["vpp"], sharedMemory: .init(ports: .memif)),
      samples: 7),
    Step(
      title: "memif, under a policy", scenario: EncapScenario.self,
      requested: .init(
        sizes: [64], against: ["plain"],
        sharedMemory: .init(ports: .memif, flows: [10_000], hasPolicy: true, client: .own)),
      samples: 3),
    Step(
      title: "vhost-user into VXLAN", scenario: EncapScenario.self,
      requested: .init(against: ["ovs-dpdk"], sharedMemory: .init(ports: .dpdk)), samples: 10,
      tools: ["ovs-dpdk"]),
    Step(
      title: "AF_XDP, beside others", scenario: EncapScenario.self,
      requested: .init(sizes: [64], against: ["kernel-vxlan", "testpmd"]), samples: 6),
    Step(
      title: "AF_XDP, encrypted, beside VPP", scenario: EncapScenario.self,
      requested: .init(sizes: [64, 1400], isEncrypted: true, against: ["vpp", "esp"]), samples: 12,
      tools: ["vpp"]),
    Step(
      title: "VXLAN into AF_XDP", scenario: DecapScenario.self,
      requested: .init(sizes: [64], against: ["kernel-vxlan-rps"]), samples: 3),
    Step(
      title: "encryption alone", scenario: CipherScenario.self,
      requested: .init(batches: [32], peers: [1]),
      samples: 32, brevity: 0.1),
    Step(
      title: "look-ups", scenario: MACLookupScenario.self,
      requested: .init(entries: [1024, 65_536]),
      samples: 4, brevity: 0.3),
    Step(
      title: "policies and services", scenario: FilterOverheadScenario.self, requested: .init(),
      samples: 16, tools: ["iptables"]),
    Step(
      title: "names", scenario: DNSScenario.self,
      requested: .init(entries: [100_000], against: ["unbound", "few"]), samples: 7,
      tools: ["dnsperf"]),
    Step(
      title: "addresses", scenario: IPAMScenario.self, requested: .init(), samples: 12,
      brevity: 0.3),
    Step(
      title: "restarts with 250 containers", scenario: RestartGapScenario.self,
      requested: .init(),
      samples: 10, setUp: 40),
  ]

  let pairs: Int
  var pairsMax: Int?
  let seconds: Double
  var isFull: Bool = false

  private var steps: [Step] { Self.defaultSteps + (isFull ? Self.furtherSteps : []) }

  private static func stream(
    _ title: String, _ streams: StreamOptions = .init(), isEncrypted: Bool? = nil,
    against: [String], samples: Double
  ) -> Step {
    Step(
      title: title, scenario: StreamScenario.self,
      requested: .init(isEncrypted: isEncrypted, against: against, streams: streams),
      samples: samples)
  }

  private static func memif(
    _ title: String, _ scenario: any Scenario.Type, sizes: [Int] = [64], flows: [Int]? = nil,
    ring: Int? = nil,
    against: [String], samples: Double
  ) -> Step {
    Step(
      title: title, scenario: scenario,
      requested: .init(
        sizes: sizes, against: against, sharedMemory: .init(ports: .memif, flows: flows, ring: ring)
      ),
      samples: samples)
  }

  /// Returns installation instructions for each missing competitor.
  func absentCompetitors() -> [String: String] {
    var looks: [String: () throws -> Void] = [
      "ovs-dpdk": {
        _ = try OpenVSwitch.root()
        _ = try LoadGeneratorExecutable.compilerFlags()
      },
      "vpp": { _ = try VPPProcess.prefix() },
      "testpmd": { try TestpmdSwitch.check() }, "wireguard-go": { _ = try WireGuardGo.find() },
      "nebula": { try RoutedTunnelHost.check("nebula") },
      "kernel-wireguard": { try RoutedTunnelHost.check(RoutedTunnelHost.kernelWireGuard) },
    ]
    for load in ApplicationLoad.allCases { looks[load.server] = { try load.check() } }
    for name in isFull ? ["dnsperf", "iptables", "unbound"] : [] {
      looks[name] = { try ExternalTool.require(name) }
    }
    return looks.compactMapValues { look in
      do { try look() } catch { return "\(error)" }
      return nil
    }
  }

  /// The plan of each step.
  func plans(without absent: Set<String>) throws(OptionProblems) -> [ScenarioPlan] {
    try steps.map { (step) throws(OptionProblems) in
      var requested: ScenarioRequest = step.requested
      (requested.pairs, requested.seconds) = (pairs, max(0.001, seconds * step.brevity))
      requested.pairsMax = pairsMax
      requested.against?.removeAll(where: absent.contains)
      return try step.scenario.description.plan(for: requested)
    }
  }

  /// Runs all steps, cleaning up after each.
  func measure(in run: ScenarioRun, into report: inout BenchmarkReport) throws {
    let absent: [String: String] = absentCompetitors()
    let notes: [String] = absent.sorted { $0.key < $1.key }.map(\.value)
    for note in notes { run.report(note) }
    report.absent = notes.isEmpty ? nil : notes
    let (start, plans): (UInt64, [ScenarioPlan]) =
      (Stopwatch.now, try plans(without: Set(absent.keys)))
    let inner = ScenarioRun(interruption: run.interruption, cleanUps: run.cleanUps)
    for (number, step) in steps.enumerated()
    where step.tools.isEmpty || step.tools.contains(where: { absent[$0] == nil }) {
      let left: Double = secondsLeft(at: number, after: Double(Stopwatch.now - start) / 1e9)
      run.report(
        "step \(number + 1) of \(plans.count): \(step.title);"
          + " about \(Int((left / 60).rounded(.up))) min left")
      defer { run.cleanUps.run() }
      do { report.measures += try step.scenario.results(of: plans[number], in: inner) } catch {
        try run.check()
        run.report("  failed: \(error)")
        report.failures = (report.failures ?? []) + ["\(step.title): \(error)"]
      }
    }
  }

  /// Estimates the time remaining at step `number`, scaled by how long earlier steps took.
  func secondsLeft(at number: Int, after passed: Double) -> Double {
    let costs: [Double] = steps.map { $0.setUp + $0.samples * $0.brevity * Double(pairs) * seconds }
    let (done, left): (Double, Double) = (
      costs[..<number].reduce(0, +), costs[number...].reduce(0, +)
    )
    return left * (passed + 60) / (done + 60)
  }
}
