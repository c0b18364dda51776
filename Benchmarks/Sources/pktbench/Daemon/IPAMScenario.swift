// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import Foundation
import IPAMAPI
import Inet
import Workloads

/// `pktbench addresses`: the daemon's IP address allocation latency.
enum IPAMScenario: Scenario {
  static let bareWrite: String = "sqlite"

  static let description = ScenarioDescription(
    name: "addresses",
    abstract: "Address allocation latency, compared with a durable SQLite write.",
    method: """
      METHOD
        Requests one more address from a weftd that has allocated --entries, over a new API \
      connection each time, as weft and weft-cni do. A sample is the median request time within \
      --seconds. sqlite is a durable one-row write with the store's settings on the same disk \
      (TMPDIR); few is a weftd with \(StandaloneDaemon.fewCount) allocations.

        addresses        request latency
        addresses.net    the same, minus the latency of a read-only request
        addresses.crowd  allocations per second with \(callerCount) concurrent clients. A \
      duplicate or leaked address fails the run.
      """,
    entries: NumericOptionSpec(range: 2...100_000, fallback: [100_000], unit: "addresses"),
    entriesMeaning: "Allocated addresses", competitors: [bareWrite, StandaloneDaemon.few],
    defaultCompetitors: [bareWrite, StandaloneDaemon.few], pairs: 7, seconds: 0.2, needsRoot: true)

  private static let callerCount: Int = 64
  /// Enough writes to grow SQLite's WAL to 1,000 pages, after which it is reused and much faster.
  private static let warmingWrites: Int = 1100

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    try plan.entries.flatMap { count in
      let ours: LabDaemon = try daemon(holding: count, in: run)
      defer { ours.end() }
      func compare(
        _ name: String, _ competitor: String?, unit: BenchmarkResult.Unit = .microseconds,
        _ own: () throws -> Sample, _ theirs: (() throws -> Sample)? = nil
      ) throws -> BenchmarkResult {
        try PairedBenchmark(
          subject: .init(name: name, entries: count, against: competitor, unit: unit),
          schedule: plan.schedule
        ).measure(in: run, ours: own, theirs: theirs)
      }
      let gross = { Sample(value: try allocation(at: ours.api, seconds: plan.seconds)) }
      var measures: [BenchmarkResult] =
        plan.against.isEmpty ? [try compare("addresses", nil, gross)] : []
      if plan.against.contains(StandaloneDaemon.few) {
        let few: LabDaemon = try daemon(holding: StandaloneDaemon.fewCount, in: run)
        defer { few.end() }
        let theirs = { Sample(value: try allocation(at: few.api, seconds: plan.seconds)) }
        measures.append(try compare("addresses", StandaloneDaemon.few, gross, theirs))
      }
      if plan.against.contains(bareWrite) {
        let write: () throws -> Void = try bareWriter(in: run)
        let theirs = {
          Sample(value: try Stopwatch.time(seconds: plan.seconds) { _ in try write() }.median)
        }
        let net: () throws -> Sample = {
          let idle: SampleStatistics = try Stopwatch.time(seconds: plan.seconds) { _ in
            _ = try ours.api.call(API.allocate, "held1")
          }
          let whole: Double = try allocation(at: ours.api, seconds: plan.seconds)
          return Sample(value: max(1, whole - idle.median))
        }
        measures.append(try compare("addresses", bareWrite, gross, theirs))
        measures.append(try compare("addresses.net", bareWrite, net, theirs))
      }
      let many = { try crowd(at: ours, holding: count, seconds: plan.seconds) }
      return measures + [try compare("addresses.crowd", nil, unit: .requestsPerSecond, many)]
    }
  }

  private static func daemon(holding count: Int, in run: ScenarioRun) throws -> LabDaemon {
    let first: LabDaemon = try StandaloneDaemon.start(in: run)
    let lowest: UInt32 = try first.api.call(API.allocate, "held0").first?.address.bits ?? 0
    let daemon: LabDaemon = try first.restarted(
      adding: "\(lowest) + n, 12, 'held' || n", to: "held_address (address, prefix_length, holder)",
      for: 1..<count)
    for _ in 0..<warmingWrites / 2 {
      try run.check()
      _ = try daemon.api.call(API.allocate, "warm")
      try daemon.api.call(API.release, "warm")
    }
    return daemon
  }

  /// Returns a closure that durably inserts one row, with the settings and schema of `Store`.
  private static func bareWriter(in run: ScenarioRun) throws -> () throws -> Void {
    let database = try Database(path: try run.makeDirectory() + "/bare.db")
    try database.run(
      """
      PRAGMA locking_mode=EXCLUSIVE; PRAGMA temp_store=MEMORY; PRAGMA journal_mode=WAL;
      PRAGMA synchronous=FULL;
      CREATE TABLE held_address (
        address INTEGER PRIMARY KEY, prefix_length INTEGER NOT NULL, holder TEXT NOT NULL) STRICT;
      """)
    let write = { try database.run("INSERT INTO held_address VALUES (NULL, 12, 'new')") }
    for _ in 0..<warmingWrites { try write() }
    return write
  }

  private static func allocation(at api: APIClient, seconds: Double) throws -> Double {
    let times: SampleStatistics = try Stopwatch.time(seconds: seconds) {
      _ = try api.call(API.allocate, "new\($0)")
    }
    for number in 0..<times.count { try api.call(API.release, "new\(number)") }
    return times.median
  }

  private static func crowd(
    at daemon: LabDaemon, holding count: Int, seconds: Double
  ) throws
    -> Sample
  {
    let (api, start): (APIClient, UInt64) = (daemon.api, Stopwatch.now)
    let callers: [PinnedTask<[IPv4Prefix]>] = (0..<callerCount).map { caller in
      PinnedTask(in: daemon.host, core: nil) {
        var given: [IPv4Prefix] = []
        _ = try Stopwatch.time(seconds: seconds) {
          given += try api.call(API.allocate, "c\(caller)-\($0)")
        }
        return given
      }
    }
    let given: [[IPv4Prefix]] = try callers.map { try $0.wait() }
    let sample = Sample(
      frames: given.joined().count, seconds: Double(Stopwatch.now - start) / 1e9)
    let leavers: [PinnedTask<Void>] = given.enumerated().map { caller, own in
      PinnedTask(in: daemon.host, core: nil) {
        for number in own.indices { try api.call(API.release, "c\(caller)-\(number)") }
      }
    }
    for leaver in leavers { try leaver.wait() }
    let (different, held): (Int, Int) = (
      Set(given.joined()).count, try api.call(API.allocation).activeCount
    )
    guard different == sample.frames, held == count else {
      throw ScenarioError(
        .failed,
        "\(sample.frames) callers got \(different) addresses; then \(held) were held, not \(count)")
    }
    return sample
  }
}
