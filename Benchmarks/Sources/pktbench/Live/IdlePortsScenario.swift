// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import HostNetwork
import Workloads

/// `pktbench ports`: the memory and throughput cost of many idle ports.
enum IdlePortsScenario: Scenario {
  static let description = ScenarioDescription(
    name: "ports",
    abstract: "Memory use and forwarding rate with many ports on one host.",
    method: """
      METHOD
        Opens --entries ports on a host as in the bridge scenario, with one worker on the second \
      core and 16384 chunks. Two ports carry traffic; the rest are veths that announce themselves \
      once and stay idle. All interfaces are in anonymous network namespaces, which are removed on \
      exit.

      MEASURES
        ports.rate            frames received per second; alone is a host with only the two busy \
      ports, measured alternately
        ports.memory          kernel memory for the host, including veth pairs: all memory that is \
      not free, process memory or cache
        ports.memory.counted  the part reported as slab, vmalloc, page tables, per-CPU memory and \
      stacks; excludes each queue's packet pages
        ports.memory.budget   the prediction of the formula in docs/internals/drivers.md
        ports.memory.process  growth of this process's memory, private or shared with the kernel
        ports.open, ports.status, ports.close
                              microseconds to open, query and close a port

        The ranges of the last three span the fastest and the slowest port. Other processes can \
      skew the memory results by tens of MiB. --size affects only the rate.
      """,
    sizes: NumericOptionSpec(range: 60...1500, fallback: [64], unit: "bytes"),
    entries: NumericOptionSpec(range: 2...2000, fallback: [1000], unit: "ports"),
    competitors: ["alone"], defaultCompetitors: ["alone"], pairs: 5, seconds: 1, needsRoot: true)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    var measures: [BenchmarkResult] = []
    for size in plan.sizes {
      for count in plan.entries {
        measures += try IdlePortsComparison(size: size, count: count, plan, in: run).measures()
      }
    }
    return measures
  }
}

/// Compares a host that has many ports with one that has two.
private struct IdlePortsComparison {
  let size: Int
  let count: Int
  let run: ScenarioRun
  let plan: ScenarioPlan
  let live: LiveComparison
  private let flows: TrafficProfile

  init(size: Int, count: Int, _ plan: ScenarioPlan, in run: ScenarioRun) throws {
    self.size = size
    self.count = count
    self.plan = plan
    self.run = run
    live = try LiveComparison(.bridge, plan, in: run)
    flows = TrafficProfile(size: size, way: .bridge)
    try requireRoom()
  }

  func measures() throws -> [BenchmarkResult] {
    let before = try KernelMemory.settled(in: run)
    let residentBefore = KernelMemory.resident()
    let many = try makeSwitch("weft-many")
    defer { many.close() }
    let crowd = try IdlePorts(count - 2, at: many.bench.host, in: run)
    let opening = try many.host.serve(crowd, in: run)
    try many.host.handle(crowd, in: run)
    let after = try KernelMemory.settled(in: run)
    let budget = try many.host.budget()
    var measures = [
      bytes("ports.memory", after.used - before.used),
      bytes("ports.memory.counted", after.counted - before.counted),
      bytes("ports.memory.budget", budget.kernel.bytes),
      bytes("ports.memory.process", KernelMemory.resident() - residentBefore),
    ]
    measures.append(try rate(many))
    measures += [
      times("ports.open", opening),
      times("ports.status", try many.host.inspect(at: crowd, in: run)),
      times("ports.close", try many.host.leave(crowd, in: run)),
    ].compactMap(\.self)
    return measures
  }

  /// Measures throughput between the two busy ports, with and without the idle ports.
  private func rate(_ many: WeftSwitch) throws -> BenchmarkResult {
    try many.bench.prove()
    let subject = PairedBenchmark.Parameters(
      name: "ports.rate", size: size, entries: count, against: plan.against.first)
    let pairs = PairedBenchmark(subject: subject, schedule: plan.schedule)
    guard subject.against != nil else {
      return try pairs.measure(in: run) { try live.sample(many) }
    }
    let alone = try makeSwitch("weft-alone")
    defer { alone.close() }
    try alone.bench.prove()
    return try pairs.measure(in: run) {
      try live.sample(many)
    } theirs: {
      try live.sample(alone)
    }
  }

  private func makeSwitch(_ name: String) throws -> WeftSwitch {
    try WeftSwitch(
      bench: ForwardingTestbed(name, flows: flows, generatorCore: live.cores.generator),
      core: live.cores.worker)
  }

  /// Throws if there is not enough memory or the open file limit is too low.
  private func requireRoom() throws {
    let files = SystemInfo.raiseOpenFileLimit()
    guard files >= count * 4 + 200 else {
      throw ScenarioError(
        .unavailable,
        "ports: \(count) ports take \(count * 4 + 200) open files, and this process may have "
          + "\(files); raise the limit (ulimit -Hn) or ask for fewer with --entries")
    }
    let budget = KernelMemoryBudget(
      chunkCount: 16_384, workerCount: 1, portCount: count, queueCount: count)
    let available = try KernelMemory.settled(in: run).available
    guard available >= budget.bytes / 8 * 10 else {
      throw ScenarioError(
        .unavailable,
        "ports: \(count) ports take about \(budget.bytes >> 20) MiB of the kernel, and "
          + "\(available >> 20) MiB are left; ask for fewer with --entries")
    }
  }

  private func bytes(_ name: String, _ bytes: Int) -> BenchmarkResult {
    var measure = BenchmarkResult(
      name: name, size: size, ours: Double(bytes), unit: "bytes", lost: 0)
    measure.entries = count
    return measure
  }

  private func times(_ name: String, _ seconds: [Double]) -> BenchmarkResult? {
    guard let spread = SampleStatistics(seconds.map { $0 * 1e6 }) else { return nil }
    var measure = BenchmarkResult(
      name: name, size: size, ours: spread.median, unit: "us/port", lost: 0)
    measure.entries = count
    measure.range = .init(min: spread.min, max: spread.max, rounds: spread.count)
    return measure
  }
}
