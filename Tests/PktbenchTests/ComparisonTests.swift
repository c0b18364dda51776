// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@testable import Workloads
@testable import pktbench

private func measure(
  _ ours: [Double], against theirs: [Double]? = nil, unit: BenchmarkResult.Unit = .framesPerSecond
) throws -> BenchmarkResult {
  try PairedBenchmark.measure(
    of: .init(name: "encap", size: 64, against: theirs.map { _ in "other" }, unit: unit),
    from: ours.indices.map { index in
      .init(ours: Sample(value: ours[index]), theirs: theirs.map { Sample(value: $0[index]) })
    })
}

private func verdict(
  _ before: BenchmarkResult, _ after: BenchmarkResult
) -> ResultDifference.Verdict {
  ResultDifference(from: before, to: after, threshold: 0.05).verdict
}

@Suite struct ComparisonTests {
  private let usual: [Double] = [100, 101, 99, 102, 98]

  @Test func chancesAreThoseOfTheTables() {
    #expect(abs(ResultDifference.chance([1, 2, 3, 4, 5], [6, 7, 8, 9, 10]) - 2 / 252) < 1e-12)
    #expect(abs(ResultDifference.chance([1, 2, 3, 4, 7], [5, 6, 8, 9, 10]) - 8 / 252) < 1e-12)
    #expect(abs(ResultDifference.chance([9, 10, 11], [1, 2, 3, 4]) - 2 / 35) < 1e-12)
    #expect(ResultDifference.chance([1, 1, 1], [1, 1, 1]) == 1)
  }

  @Test(arguments: fixedSeeds)
  func noiseIsSeldomAChangeAndAFifthLessIsOne(seed: UInt64) throws {
    var random = SeededGenerator(seed: seed)
    func run(_ level: Double, noise: Double) throws -> BenchmarkResult {
      try measure((0..<7).map { _ in level * (1 + .random(in: -noise...noise, using: &random)) })
    }
    let alarms = try (0..<500).count { _ in
      verdict(try run(1, noise: 0.3), try run(1, noise: 0.3)) != .same
    }
    let found = try (0..<100).count { _ in
      verdict(try run(1, noise: 0.1), try run(0.8, noise: 0.1)) == .worse
    }
    #expect(alarms <= 12 && found == 100, "seed \(seed): \(alarms), \(found)")
  }

  @Test func verdictsHeedThresholdUnitAndRounds() throws {
    let (before, less) = (try measure(usual), usual.map { $0 * 0.8 })
    #expect(verdict(before, try measure(less)) == .worse)
    #expect(
      verdict(try measure([99.9, 100, 100, 100, 100.1]), try measure([97, 97, 97, 97, 97])) == .same
    )
    #expect(verdict(before, try measure([50, 50, 50])) == .unknown)
    #expect(
      verdict(try measure(usual, unit: .microseconds), try measure(less, unit: .microseconds))
        == .better)
    var void = before
    void.lost = 1
    #expect(verdict(before, void) == .void)
  }

  @Test func aSlowerMachineCancelsInTheRatios() throws {
    let less = usual.map { $0 * 0.7 }
    let before = try measure(usual, against: usual.reversed())
    #expect(verdict(before, try measure(less, against: less.reversed())) == .same)
    #expect(verdict(before, try measure(less, against: usual)) == .worse)
  }

  @Test func filesWithoutRoundsAreJudgedByTheirSpread() throws {
    var old = try measure(usual)
    old.rounds = nil
    #expect(verdict(old, try measure(usual.map { $0 * 1.2 })) == .better)
    #expect(verdict(old, try measure([90, 91, 92, 93, 101])) == .same)
  }

  @Test func roundsThatDifferByMoreThanATenthAreNoisy() throws {
    #expect(try !measure([91, 100, 109]).isNoisy && measure([89, 100, 101]).isNoisy)
  }

  @Test func onlyWhatIsWorseFailsARun() throws {
    func status(_ after: BenchmarkResult) throws -> Int32 {
      let machine = MachineLoadMonitor().report()
      let comparison = RunComparison(
        BenchmarkReport(machine: machine, measures: [try measure(usual)]),
        BenchmarkReport(machine: machine, measures: [after]), threshold: 0.05)
      do { try comparison.evaluate() } catch { return error.status.rawValue }
      return 0
    }
    #expect(try status(measure(usual.map { $0 * 2 })) == 0)
    #expect(try status(measure(usual.map { $0 / 2 })) == 1)
    #expect(try status(measure(usual, against: usual)) == 78)
  }

  @Test func aFigureThatIsGoneForAFailureFailsARun() throws {
    var lossless = try measure(usual)
    lossless.name += ".none"
    let before = BenchmarkReport(
      machine: MachineLoadMonitor().report(), measures: [try measure(usual), lossless])
    var (fewer, failed) = (before, before)
    fewer.measures.removeLast()
    failed.failures = ["weftd has ended"]
    try RunComparison(fewer, before, threshold: 0.05).evaluate()
    for after in [fewer, failed] {
      #expect(throws: ScenarioError.self) {
        try RunComparison(before, after, threshold: 0.05).evaluate()
      }
    }
  }

  @Test func everyStepOfTheStandardSetHasAPlanWithAndWithoutItsCompetitors() throws {
    let set = StandardSuite(pairs: 5, seconds: 0.5)
    #expect(try set.plans(without: []).contains { $0.against.contains("ovs-dpdk") })
    let bare = try set.plans(without: ["vpp", "ovs-dpdk", "testpmd", "wireguard-go", "nebula"])
    // "vxlan" is Weft itself.
    #expect(bare.flatMap(\.against).allSatisfy { $0.hasPrefix("kernel") || $0 == "vxlan" })
    #expect(try StandardSuite(pairs: 1, seconds: 0.001, isFull: true).plans(without: []).count > 20)
    #expect(set.secondsLeft(at: 3, after: 600) > set.secondsLeft(at: 3, after: 60))
  }

  @Test func theStandardSetHasEncryptedAFXDPWithSmallAndLargeFrames() throws {
    let plans = try StandardSuite(pairs: 5, seconds: 0.5).plans(without: [])
    let plan = try #require(plans.first { $0.isEncrypted && $0.sizes == [64, 1400] })
    #expect(plan.sharedMemory == nil && plan.against == ["kernel-vxlan-rps", "vxlan"])
  }

  @Test func foldersOfRunsThatWereKilledGoAndOthersStay() throws {
    let run = ScenarioRun()
    defer { run.cleanUps.run() }
    let own = try run.makeDirectory()
    let dead = own.replacing("-\(getpid())-", with: "-\(Int32.max)-")
    try FileManager.default.createDirectory(atPath: dead, withIntermediateDirectories: false)
    ScenarioRun.removeLeftovers()
    #expect([own, dead].map(FileManager.default.fileExists) == [true, false])
  }
}
