// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import Reports

/// `pktbench compare`: what has changed between two runs beyond noise.
struct CompareCommand: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "compare",
    abstract: "Says what has changed between two result files beyond noise.",
    discussion: """
      Where both runs have a competitor, the ratios to it are compared, as what else the machine \
      did cancels in them; otherwise our own figures. A measure has changed if its median differs \
      by more than the threshold, and its rounds lie so far apart that chance would do that less \
      than once in 100 times (Mann-Whitney). That takes 5 rounds in each run; with fewer the \
      verdict is "unknown". CHANGE is positive where it has become better.

      EXIT STATUS
        0    nothing has become worse
        1    something has become worse, or the later run is void or has failed
        64   the command line is wrong
        78   a file is no result of pktbench, or no measure of the two can be judged
      """)

  @Argument(help: ArgumentHelp("The earlier results, as --json wrote them.", valueName: "before"))
  var before: String

  @Argument(help: ArgumentHelp("The later ones.", valueName: "after"))
  var after: String

  @Option(help: ArgumentHelp("The least change that counts.", valueName: "percent"))
  var threshold: Double = 5

  @Flag(help: "Compare our own figures, also where there is a competitor.")
  var absolute: Bool = false

  func validate() throws {
    guard (0...1000).contains(threshold) else {
      throw ValidationError("--threshold: \(threshold) is out of range; accepted: from 0 to 1000")
    }
  }

  func run() throws {
    try ScenarioRunner.told {
      let comparison: RunComparison = RunComparison(
        try Report(file: before), try Report(file: after), threshold: threshold / 100,
        usesRatios: !absolute)
      print(comparison.lines.joined(separator: "\n"))
      try comparison.judge()
    }
  }
}

/// The differences of all measures that two runs share.
struct RunComparison {
  let differences: [Difference]
  /// What bears on them.
  private let notes: [String]
  /// What the later run has no figure for, as it has failed.
  private let failures: [String]

  init(_ before: Report, _ after: Report, threshold: Double, usesRatios: Bool = true) {
    let earlier: [String: Measure] = Dictionary(before.measures.map { ($0.subject, $0) }) { $1 }
    differences = after.measures.compactMap { later in
      earlier[later.subject].map {
        Difference(from: $0, to: later, threshold: threshold, usesRatios: usesRatios)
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
    // A search gives no figure without loss if it has found no such rate.
    let gone: [String] = before.measures.filter { lossless in
      var partner: Measure = lossless
      partner.name = String(lossless.name.dropLast(".none".count))
      return lossless.name.hasSuffix(".none") && !shared.contains(lossless.subject)
        && shared.contains(partner.subject)
    }.map { "\($0.subject): no rate is without loss any more" }
    failures = (after.failures ?? []) + gone + (after.lost == 0 ? [] : ["the later run is void"])
    self.notes = notes + failures.map { "Failed: \($0)" }
  }

  /// A table, and the notes.
  var lines: [String] {
    var table: TextTable = TextTable(columns: [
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

  /// Throws if CI is not to pass.
  func judge() throws(ScenarioError) {
    let bad: Int = differences.count { $0.verdict == .worse || $0.verdict == .void }
    guard bad == 0 else {
      throw ScenarioError(.failed, "\(bad) of \(differences.count) measures are worse or void")
    }
    if let first = failures.first { throw ScenarioError(.failed, TextTable.printable(first)) }
    guard differences.contains(where: { $0.verdict != .unknown }) else {
      throw ScenarioError(
        .file, "no measure can be judged; give two runs of the same scenario, with 5 rounds each")
    }
  }
}
