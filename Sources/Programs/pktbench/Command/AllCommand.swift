// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import HostNetwork

/// `pktbench all`: the standard set, with the competitors that are there.
struct AllCommand: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "all", abstract: "Runs the standard set, in under ten minutes.",
    discussion: """
      \(StandardSet.usualSteps.map { "  " + $0.title }.joined(separator: "\n"))

      With --full also:
      \(StandardSet.furtherSteps.map { "  " + $0.title }.joined(separator: "\n"))

      A competitor that is not on this machine is left out, and named with how to get it. If a \
      step fails the others are still measured and written, and the status is 1. It needs root and \
      two cores, and sends only within namespaces of its own.

      \(ExitStatus.help)
      """)

  @Option(help: ArgumentHelp("Pairs of ours and theirs in each step.", valueName: "count"))
  var pairs: Int = 5

  @Option(help: ArgumentHelp("How long each side of a pair is measured.", valueName: "seconds"))
  var seconds: Double = 0.5

  @Flag(help: "Measure more, which takes twice as long.")
  var full: Bool = false

  @OptionGroup(title: "Results") var results: ResultOptions

  private var set: StandardSet { StandardSet(pairs: pairs, seconds: seconds, isFull: full) }

  func validate() throws {
    do throws(OptionProblems) { _ = try set.plans(without: []) } catch {
      throw ValidationError(error.commandLineText)
    }
  }

  func run() throws {
    try ScenarioRunner(name: "all", needsRoot: true, results: results).run { run, report in
      _ = try LaboratoryCores.available()
      try set.measure(in: run, into: &report)
    }
  }
}
