// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import Workloads

/// `pktbench report`: renders a saved result file.
struct ReportCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "report", abstract: "Render a result file as a table or an HTML page.",
    discussion: ExitStatus.help)

  @Argument(help: ArgumentHelp("A result file written by --json.", valueName: "file"))
  var file: String

  @Option(help: ArgumentHelp("Write an HTML page with plots to this file.", valueName: "file"))
  var html: String?

  @Option(help: ArgumentHelp("Write the page's first plot to this SVG file.", valueName: "file"))
  var svg: String?

  @Option(
    parsing: .upToNextOption,
    help: ArgumentHelp(
      """
      Update the tables in these Markdown files. Lines between <!-- pktbench: PATTERN --> and <!-- \
      /pktbench --> are replaced by the measurements whose names start with that regular \
      expression. Of those that match a group (?<worst>...), only the lowest ratio against each \
      competitor is shown, at the top.
      """, valueName: "file"))
  var markdown: [String] = []

  func run() throws {
    try ScenarioRunner.reportingErrors {
      let output = ReportOutput(json: nil, html: html)
      try output.check()
      let report = try BenchmarkReport(file: file)
      if svg != nil || !markdown.isEmpty { try report.checkIsPublishable(file: file) }
      if html != nil || (svg == nil && markdown.isEmpty) { try output.write(report) }
      for path in markdown { try MarkdownTableUpdater(path: path).write(report) }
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
