// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import HostNetwork
import Workloads

/// `pktbench all`: runs the standard suite against the installed competitors.
struct AllCommand: ParsableCommand {
  private static let defaultPairs: Int = 5

  static let configuration = CommandConfiguration(
    commandName: "all", abstract: "Run the standard benchmark set (15 to 45 minutes).",
    discussion: """
      \(StandardSuite.defaultSteps.map { "  " + $0.title }.joined(separator: "\n"))

      With --full also:
      \(StandardSuite.furtherSteps.map { "  " + $0.title }.joined(separator: "\n"))

      Competitors that are not installed are skipped, with installation instructions. If a step \
      fails, the others still run and are reported, and the exit status is 1. Requires root and \
      two cores. Traffic stays inside private network namespaces.

      \(ExitStatus.help)
      """)

  @Option(
    help: ArgumentHelp(
      "Number of Weft/competitor sample pairs per step. (default: \(defaultPairs))",
      valueName: "count"))
  var pairs: Int?

  @Option(help: .pairsMax) var pairsMax: Int?

  @Option(help: ArgumentHelp("Duration of each sample, in seconds.", valueName: "seconds"))
  var seconds: Double = 0.5

  @Flag(help: "Run the extended set, which takes twice as long.")
  var full: Bool = false

  @OptionGroup(title: "Results") var results: ResultOptions

  private var set: StandardSuite {
    StandardSuite(
      pairs: pairs ?? Self.defaultPairs,
      pairsMax: pairsMax
        ?? (pairs == nil ? RoundSchedule.defaultSetCount * Self.defaultPairs : nil),
      seconds: seconds, isFull: full)
  }

  func validate() throws {
    do throws(OptionProblems) { _ = try set.plans(without: []) } catch {
      throw ValidationError(error.commandLineText)
    }
  }

  func run() throws {
    try ScenarioRunner(name: "all", needsRoot: true, results: results).run { run, report in
      _ = try BenchmarkCores.available()
      try set.measure(in: run, into: &report)
    }
  }
}
