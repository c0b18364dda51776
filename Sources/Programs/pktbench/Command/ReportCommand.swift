// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation

/// `pktbench report`: shows results that were measured before.
struct ReportCommand: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "report", abstract: "Shows a result file as a table, or makes a page of it.",
    discussion: ExitStatus.help)

  @Argument(help: ArgumentHelp("Results, as --json wrote them.", valueName: "file"))
  var file: String

  @Option(help: ArgumentHelp("Write a page with plots to this file.", valueName: "file"))
  var html: String?

  @Option(help: ArgumentHelp("Write the page's first curve to this file.", valueName: "file"))
  var svg: String?

  @Option(
    parsing: .upToNextOption,
    help: ArgumentHelp(
      """
      Rewrite tables in these files: between a line <!-- pktbench: PATTERN --> and a line \
      <!-- /pktbench -->, the measures that begin with that regular expression.
      """, valueName: "file"))
  var markdown: [String] = []

  func run() throws {
    try ScenarioRunner.told {
      let output: ReportOutput = ReportOutput(json: nil, html: html)
      try output.check()
      let report: Report = try Report(file: file)
      if html != nil || (svg == nil && markdown.isEmpty) { try output.write(report) }
      for path in markdown { try MarkdownPage(path: path).write(report) }
      guard let svg else { return }
      guard let chart = report.charts.first else {
        throw ScenarioError(.file, "--svg: \(file) has no curve; accepted: a run with three sizes")
      }
      do { try Data(chart.svg.utf8).write(to: URL(filePath: svg), options: .atomic) } catch {
        throw ScenarioError(.cannotWrite, "--svg: \(svg) cannot be written: \(error)")
      }
    }
  }
}
