// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser
import Foundation
import Workloads

/// `pktbench compare`: reports statistically significant differences between two runs.
struct CompareCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "compare",
    abstract: "Report significant differences between two result files.",
    discussion: """
      If both runs include a competitor, the ratios to it are compared, which cancels out \
      background load; otherwise Weft's absolute results are. A difference is significant if the \
      medians differ by more than the threshold and a Mann-Whitney test gives p < 0.01. This needs \
      5 rounds per run; with fewer, the verdict is "unknown". A positive CHANGE is an improvement.

      EXIT STATUS
        0    no regression
        1    a regression, or the later run is void or failed
        64   usage error
        78   a file is not a pktbench result, or no measurement is comparable
      """)

  @Argument(help: ArgumentHelp("The baseline results, written by --json.", valueName: "before"))
  var before: String

  @Argument(help: ArgumentHelp("The new results.", valueName: "after"))
  var after: String

  @Option(help: ArgumentHelp("The smallest change to report, in percent.", valueName: "percent"))
  var threshold: Double = 5

  @Flag(help: "Compare absolute results even if there is a competitor.")
  var absolute: Bool = false

  func validate() throws {
    guard (0...1000).contains(threshold) else {
      throw ValidationError("--threshold: \(threshold) is out of range; accepted: from 0 to 1000")
    }
  }

  func run() throws {
    try ScenarioRunner.reportingErrors {
      let comparison = RunComparison(
        try BenchmarkReport(file: before), try BenchmarkReport(file: after),
        threshold: threshold / 100,
        usesRatios: !absolute)
      print(comparison.lines.joined(separator: "\n"))
      try comparison.evaluate()
    }
  }
}

/// A comparison of the measurements that two runs have in common.
struct RunComparison {
  let differences: [ResultDifference]
  /// Caveats printed below the table.
  private let notes: [String]
  /// Failures in the later run.
  private let failures: [String]

  init(
    _ before: BenchmarkReport, _ after: BenchmarkReport, threshold: Double, usesRatios: Bool = true
  ) {
    let earlier: [String: BenchmarkResult] = Dictionary(before.measures.map { ($0.subject, $0) }) {
      $1
    }
    differences = after.measures.compactMap { later in
      earlier[later.subject].map {
        ResultDifference(from: $0, to: later, threshold: threshold, usesRatios: usesRatios)
      }
    }
    let shared: Set<String> = Set(differences.map(\.after.subject))
    var notes: [String] = [("before", before), ("after", after)].flatMap { word, report in
      report.measures.map(\.subject).filter { !shared.contains($0) }.map { "Only \(word): \($0)" }
    }
    let (old, new): (MachineReport, MachineReport) = (before.machine, after.machine)
    if (old.cpu, old.cores, old.kernel) != (new.cpu, new.cores, new.kernel) {
      notes += ["The machines differ:", old.lines[0], new.lines[0]]
    }
    // A rate search omits its zero-loss result if it finds no lossless rate.
    let gone: [String] = before.measures.filter { lossless in
      var partner: BenchmarkResult = lossless
      partner.name = String(lossless.name.dropLast(".none".count))
      return lossless.name.hasSuffix(".none") && !shared.contains(lossless.subject)
        && shared.contains(partner.subject)
    }.map { "\($0.subject): no lossless rate any more" }
    failures = (after.failures ?? []) + gone + (after.lost == 0 ? [] : ["the later run is void"])
    self.notes = notes + failures.map { "Failed: \($0)" }
  }

  var lines: [String] {
    var table = TextTable(columns: [
      ("MEASURE", .left), ("BEFORE", .right), ("AFTER", .right), ("UNIT", .left),
      ("CHANGE", .right), ("VERDICT", .left),
    ])
    for one in differences {
      let figures: [String] = [one.before, one.after].map {
        figure(one.isOfRatios ? $0.ratio?.median ?? 0 : $0.ours)
      }
      table.append(
        [one.after.subject] + figures + [
          one.isOfRatios ? "ratio" : one.after.unit,
          String(format: "%+.1f %%", (one.gain - 1) * 100), one.verdict.rawValue,
        ])
    }
    return table.lines() + (notes.isEmpty ? [] : [""] + notes.map(TextTable.printable))
  }

  /// Throws on a regression or failure, or if no measurement is comparable.
  func evaluate() throws(ScenarioError) {
    let bad: Int = differences.count { $0.verdict == .worse || $0.verdict == .void }
    guard bad == 0 else {
      throw ScenarioError(.failed, "\(bad) of \(differences.count) measures are worse or void")
    }
    if let first = failures.first { throw ScenarioError(.failed, TextTable.printable(first)) }
    guard differences.contains(where: { $0.verdict != .unknown }) else {
      throw ScenarioError(
        .file, "no measurement is comparable; use two runs of the same scenario with 5 rounds each")
    }
  }
}
