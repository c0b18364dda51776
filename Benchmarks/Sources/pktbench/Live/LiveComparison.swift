// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import Workloads

/// Compares Weft with competitors over veth ports, each on its own testbed. Shared by the `encap`,
/// `decap`, `bridge` and `loss` scenarios.
struct LiveComparison {
  let way: TrafficDirection
  let plan: ScenarioPlan
  let run: ScenarioRun
  let name: String
  /// A custom measurement of Weft and an optional competitor, both of which are awake.
  typealias Pairing = ([any SwitchUnderTest], PairedBenchmark.Parameters) throws ->
    [BenchmarkResult]
  /// Nil measures maximum throughput.
  let pairing: Pairing?
  let cores: BenchmarkCores

  /// Throws unless two cores and the required external programs are available.
  init(
    _ way: TrafficDirection, _ plan: ScenarioPlan, in run: ScenarioRun, name: String? = nil,
    pairing: Pairing? = nil
  ) throws {
    self.way = way
    self.plan = plan
    self.run = run
    self.name = name ?? way.rawValue + (plan.isEncrypted ? ".encrypted" : "")
    self.pairing = pairing
    cores = try BenchmarkCores.available()
    if plan.against.contains("testpmd") { try TestpmdSwitch.check() }
    if plan.against.contains("vpp") {
      _ = try VPPProcess.prefix()
      try DPDK.allowHugePages(in: run)
    }
  }

  /// A daemon whose AF_XDP underlay copies chooses sleeve for an encrypted peer.
  private var encryption: Overlay? { plan.isEncrypted ? .sleeve : nil }

  /// Measures every frame size against every competitor, or alone.
  func measures() throws -> [BenchmarkResult] {
    var measures: [BenchmarkResult] = []
    for size in plan.sizes {
      let flows = TrafficProfile(size: size, way: way)
      let ours = try weft("weft", flows, .adaptive, encryption: encryption)
      defer { ours.close() }
      try ours.prove()
      for competitor in plan.against {
        try run.check()
        measures += try compare(ours, with: competitor)
      }
      if plan.against.isEmpty {
        measures += try measure(ours, nil, pairs(flows, nil))
      }
    }
    return measures
  }

  private func compare(_ ours: WeftSwitch, with competitor: String) throws -> [BenchmarkResult] {
    let flows = ours.bench.flows
    let theirs = try forwarder(competitor, flows)
    defer { theirs.close() }
    try theirs.awake { try theirs.prove() }
    return try measure(ours, theirs, pairs(flows, competitor))
  }

  private func measure(
    _ ours: WeftSwitch, _ theirs: (any SwitchUnderTest)?, _ pairs: PairedBenchmark
  ) throws -> [BenchmarkResult] {
    guard let pairing else {
      let isFlood: Bool = pairs.subject.against == "vpp" || pairs.subject.against == "esp"
      let own: () throws -> Sample = { try sample(ours, isFlood: isFlood) }
      let other: (() throws -> Sample)? = theirs.map { theirs in
        { try sample(theirs, isFlood: isFlood) }
      }
      return [try pairs.measure(in: run, ours: own, theirs: other)]
    }
    return try ours.awake {
      guard let theirs else { return try pairing([ours], pairs.subject) }
      return try theirs.awake { try pairing([ours, theirs], pairs.subject) }
    }
  }

  /// Wakes a switch and takes one full-speed sample.
  func sample(_ forwarder: any SwitchUnderTest, isFlood: Bool = false) throws -> Sample {
    var load = OfferedLoad(seconds: plan.seconds)
    load.isFlood = isFlood
    return try forwarder.awake { try forwarder.sample(load) }
  }

  /// Creates the named competitor on its own testbed.
  private func forwarder(_ name: String, _ flows: TrafficProfile) throws -> any SwitchUnderTest {
    switch name {
    case "spin": return try weft(name, flows, .spin, encryption: encryption)
    case "vxlan": return try weft(name, flows, .adaptive, encryption: nil)
    case "esp": return try weft(name, flows, .adaptive, encryption: .vxlan)
    case "testpmd":
      // testpmd does not encapsulate, so expect unchanged frames.
      let bench = try bench(name, TrafficProfile(size: flows.size, way: .bridge))
      return try closing(bench) { try TestpmdSwitch(bench: bench, cores: cores, in: run) }
    case "vpp":
      let bench = try bench(name, flows)
      return try closing(bench) { try VPPXDPSwitch(bench: bench, cores: cores, in: run) }
    default:
      let bench = try bench(name, flows)
      return try closing(bench) {
        try KernelSwitch(bench: bench, cores: name.hasSuffix("-rps") ? [cores.worker] : nil)
      }
    }
  }

  private func weft(
    _ name: String, _ flows: TrafficProfile, _ idle: IdleMode, encryption: Overlay?
  ) throws -> WeftSwitch {
    let bench = try bench(name, flows)
    return try closing(bench) {
      try WeftSwitch(bench: bench, core: cores.worker, idle: idle, encryption: encryption)
    }
  }

  private func bench(_ name: String, _ flows: TrafficProfile) throws -> ForwardingTestbed {
    try ForwardingTestbed(name, flows: flows, generatorCore: cores.generator)
  }

  /// Returns the result of `build`, closing the testbed if it throws.
  private func closing<Built>(
    _ bench: ForwardingTestbed, _ build: () throws -> Built
  ) throws -> Built {
    do { return try build() } catch {
      bench.close()
      throw error
    }
  }

  private func pairs(_ flows: TrafficProfile, _ competitor: String?) -> PairedBenchmark {
    PairedBenchmark(
      subject: .init(name: name, size: flows.size, against: competitor), schedule: plan.schedule)
  }
}

extension TrafficDirection {
  /// Measures this direction over veth or shared-memory ports, according to the plan.
  func measures(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    guard let setting = plan.sharedMemory else {
      return try LiveComparison(self, plan, in: run).measures()
    }
    return try SharedMemoryComparison(self, plan, setting, in: run).measures()
  }
}

extension ScenarioDescription {
  /// Describes a forwarding scenario. `competitor` is the kernel's equivalent.
  static func live(
    _ way: TrafficDirection, abstract: String, method: String, competitor: String
  ) -> ScenarioDescription {
    ScenarioDescription(
      name: way.rawValue, abstract: abstract,
      method: ([method] + liveMethod(hasTestpmd: way != .decap)).joined(separator: "\n\n"),
      sizes: NumericOptionSpec(range: 60...1500, fallback: [64, 1350], unit: "bytes"), entries: nil,
      hasSharedMemory: true,
      competitors: [competitor, competitor + "-rps", "spin"]
        + (way == .decap ? [] : ["testpmd"]),
      defaultCompetitors: [competitor, competitor + "-rps"], pairs: 5, seconds: 1, needsRoot: true)
  }

  private static func liveMethod(hasTestpmd: Bool) -> [String] {
    [
      sidesMethod, hasTestpmd ? spinMethod + " " + testpmdMethod : spinMethod, timeMethod,
      booksMethod,
    ]
  }

  private static let sidesMethod = """
    Each side gets three anonymous network namespaces: sender, host and receiver. From the first \
    core, the sender transmits 512 flows to 16 MAC addresses through an AF_XDP socket on its veth, \
    as fast as the kernel accepts them. An XDP program counts and drops them at the receiver. \
    Weft's data plane runs one adaptive worker on the second core, which sleeps while the \
    competitor is measured. The kernel forwards in the sender's softirq on the first core; the \
    -rps variants steer packets to the second. On both sides, MAC addresses, endpoint and next hop \
    are preconfigured, and the outer packet has no checksum.
    """

  private static let spinMethod = """
    Other competitors are optional. "spin" is Weft with a busy-polling worker, which runs only \
    during its own samples.
    """

  private static let testpmdMethod = """
    "testpmd" is DPDK's forwarder over the same kind of sockets, on the worker's core (Debian: \
    dpdk-dev and librte-net-af-xdp23). It forwards frames without reading them, which shows the \
    cost of the sockets alone.
    """

  private static let timeMethod = """
    FORWARDER NS is the forwarding core's time per frame, excluding idle iterations. Unlike the \
    rate, it stays meaningful when the generator is the bottleneck.
    """

  private static let booksMethod = """
    Before measuring, one frame of each flow is verified at the receiver on both sides. The rate \
    counts received frames. Every transmitted frame must arrive or be counted as dropped by a \
    veth, a socket or the worker; any other is "lost" and fails the run. If more than 5 % of the \
    worker's iterations were idle, the generator was the bottleneck and the ratio is a lower bound.
    """
}
