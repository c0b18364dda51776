// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import Workloads

/// `pktbench names`: the daemon's DNS throughput and latency.
enum DNSScenario: Scenario {
  static let unbound: String = "unbound"

  static let description = ScenarioDescription(
    name: "names", abstract: "DNS query rate and latency, compared with unbound.",
    method: """
      METHOD
        dnsperf (required) queries all --entries names in random order from the first core; each \
      server runs one thread on the second. unbound serves the same names as local data; few is a \
      weftd with \(StandaloneDaemon.fewCount) names. An unanswered query fails the run.

        names      queries per second. If dnsperf is the bottleneck, compare PER CPU SECOND, which \
      counts only the server.
        names.p99  99th percentile latency, at half the slower server's rate
      """,
    entries: NumericOptionSpec(range: 1...100_000, fallback: [1000, 100_000], unit: "names"),
    entriesMeaning: "DNS records per server", competitors: [unbound, StandaloneDaemon.few],
    defaultCompetitors: [unbound, StandaloneDaemon.few], pairs: 5, seconds: 1, needsRoot: true)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    try ExternalTool.require("dnsperf")
    if plan.against.contains(unbound) { try ExternalTool.require(unbound) }
    return try plan.entries.flatMap { count in
      let ours = try DNSServerUnderTest(weftdWith: count, in: run)
      defer { ours.process.end() }
      let competitors: [String?] = plan.against.filter {
        $0 == unbound || count != StandaloneDaemon.fewCount
      }
      return try (competitors.isEmpty ? [nil] : competitors).flatMap { competitor in
        let theirs: DNSServerUnderTest? = try competitor.map {
          $0 == unbound
            ? try DNSServerUnderTest(unboundWith: count, in: run)
            : try DNSServerUnderTest(weftdWith: StandaloneDaemon.fewCount, in: run)
        }
        defer { theirs?.process.end() }
        var subject: PairedBenchmark.Parameters = .init(
          name: "names", entries: count, against: competitor, unit: .queriesPerSecond)
        func compare(
          _ sample: @escaping (DNSServerUnderTest) throws -> Sample
        ) throws -> BenchmarkResult {
          try PairedBenchmark(subject: subject, schedule: plan.schedule).measure(
            in: run, ours: { try sample(ours) }, theirs: theirs.map { one in { try sample(one) } })
        }
        let rates: BenchmarkResult = try compare { try $0.throughput(seconds: plan.seconds) }
        guard competitor != StandaloneDaemon.few else { return [rates] }
        let half: Int = max(1, Int(min(rates.ours, rates.theirs ?? .infinity) / 2))
        (subject.name, subject.unit) = ("names.p99", .microseconds)
        return [rates, try compare { try $0.p99(at: half, seconds: plan.seconds) }]
      }
    }
  }
}

/// A DNS server on a namespace's loopback address, with a dnsperf query file for its records.
private struct DNSServerUnderTest {
  let process: LabProcess
  private let netns: LabNamespace
  private let directory: String
  private let cores: BenchmarkCores

  private static let firstAddress: UInt32 = 0x0A20_0001
  private static func name(_ number: Int) -> String { String(format: "c%06d.weave.local", number) }

  init(weftdWith count: Int, in run: ScenarioRun) throws {
    let daemon: LabDaemon = try StandaloneDaemon.start(in: run).restarted(
      adding: "printf('c%06d.weave.local.', n), 'weave:extern', \(Self.firstAddress) + n",
      to: "container_name (hostname, container, address)", for: 0..<count)
    try self.init(daemon.process, in: daemon.host, count: count, run)
  }

  init(unboundWith count: Int, in run: ScenarioRun) throws {
    let file: String = try run.makeDirectory() + "/unbound.conf"
    let lines: [String] =
      [
        "server:", "interface: 127.0.0.1", "num-threads: 1", #"username: """#, #"chroot: """#,
        #"pidfile: """#, "use-syslog: no", "module-config: iterator", "local-zone: . static",
      ]
      + (0..<count).map {
        "local-data: '\(Self.name($0)) 1 A \(IPv4Address(bits: Self.firstAddress + UInt32($0)))'"
      }
    try Data((lines.joined(separator: "\n") + "\n").utf8).write(to: URL(filePath: file))
    let netns = try LabNamespace("unbound")
    try netns.run("ip link set lo up")
    let process = try LabProcess("unbound", ["unbound", "-d", "-c", file], in: netns)
    run.atEnd { process.end() }
    try process.wait(until: "starts", in: run) { process.lastLines.contains("start of service") }
    try self.init(process, in: netns, count: count, run)
  }

  private init(_ process: LabProcess, in netns: LabNamespace, count: Int, _ run: ScenarioRun) throws
  {
    (self.process, self.netns, directory) = (process, netns, try run.makeDirectory())
    cores = try BenchmarkCores.available()
    // A fixed query count keeps dnsperf's own work constant. The stride is prime.
    let queries: [String] = (0..<100_000).map { Self.name($0 * 7919 % 100_000 % count) + " A\n" }
    try Data(queries.joined().utf8).write(to: URL(filePath: directory + "/queries"))
    // Retry, because taskset fails if a thread exits meanwhile.
    try process.wait(until: "keeps to its core", in: run) {
      (try? netns.run("taskset -a -p -c \(cores.worker) \(process.identifier)")) != nil
    }
    try process.wait(until: "answers", in: run) { (try? query(seconds: 0.05)) != nil }
  }

  /// Runs dnsperf and returns its output lines. Throws unless every query succeeded.
  private func query(seconds: Double, _ options: [String] = []) throws -> [Substring] {
    // Write to a file, because reading a pipe would take CPU time from the measurement.
    try netns.output(
      of: ["sh", "-c", #"exec "$@" >"$0" 2>&1"#, directory + "/output"]
        + ["taskset", "-c", "\(cores.generator)", "dnsperf", "-s", "127.0.0.1"]
        + ["-d", directory + "/queries", "-l", "\(seconds)"] + options)
    let lines: [Substring] = try Data(contentsOf: URL(filePath: directory + "/output"))
      .split(separator: UInt8(ascii: "\n")).map { Substring(decoding: $0, as: UTF8.self) }
    for label in ["Queries completed:", "NOERROR"]
    where !lines.suffix(20).contains(where: { $0.contains(label) && $0.hasSuffix("(100.00%)") }) {
      throw ScenarioError(
        .failed, "\(process.name) has not answered all queries: \(lines.suffix(12).joined())")
    }
    return lines
  }

  func throughput(seconds: Double) throws -> Sample {
    let before = ThreadTimes(ofProcess: "\(process.identifier)")
    let lines: [Substring] = try query(seconds: seconds)
    func number(behind label: String) -> Double {
      lines.first { $0.contains(label) }?.split(separator: " ").lazy.compactMap { Double($0) }.first
        ?? 0
    }
    return Sample(
      frames: Int(number(behind: "Queries completed:")), seconds: number(behind: "Run time (s):"),
      cpuSeconds: ThreadTimes(ofProcess: "\(process.identifier)").seconds(since: before))
  }

  func p99(at rate: Int, seconds: Double) throws -> Sample {
    var histogram = LatencyHistogram()
    for line in try query(seconds: seconds, ["-v", "-Q", "\(rate)"]) where line.hasPrefix("> ") {
      guard let blank = line.lastIndex(of: " "), let time = Double(line[blank...].dropFirst())
      else { continue }
      histogram.add(1, upTo: Int(time * 1e9))
    }
    return Sample(value: histogram.microseconds(at: 99) ?? 0)
  }
}
