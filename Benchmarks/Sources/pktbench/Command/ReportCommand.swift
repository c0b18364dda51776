// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import Workloads

/// `pktbench report`: renders a saved result file.
struct ReportCommand: ParsableCommand {
  enum Plot: String, CaseIterable, ExpressibleByArgument, Sendable {
    case curve, wait
  }

  static let configuration = CommandConfiguration(
    commandName: "report", abstract: "Render a result file as a table or an HTML page.",
    discussion: ExitStatus.help)

  @Argument(help: ArgumentHelp("A result file written by --json.", valueName: "file"))
  var file: String

  @Option(help: ArgumentHelp("Write an HTML page with plots to this file.", valueName: "file"))
  var html: String?

  @Option(help: ArgumentHelp("Write one of the page's plots to this SVG file.", valueName: "file"))
  var svg: String?

  @Option(help: "What --svg draws: the first curve, or the wait beside full-network's streams.")
  var plot: Plot = .curve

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

  func validate() throws {
    if plot != .curve, svg == nil { throw ValidationError("--plot requires --svg FILE") }
  }

  func run() throws {
    try ScenarioRunner.reportingErrors {
      let output = ReportOutput(json: nil, html: html)
      try output.check()
      let report = try BenchmarkReport(file: file)
      if svg != nil || !markdown.isEmpty { try report.checkIsPublishable(file: file) }
      if html != nil || (svg == nil && markdown.isEmpty) { try output.write(report) }
      for path in markdown { try MarkdownTableUpdater(path: path).write(report) }
      guard let svg else { return }
      let chart: (any Chart)? = plot == .wait ? WaitChart(report.plotted) : report.charts.first
      guard let chart else {
        let accepted: String = plot == .wait ? "of full-network or all" : "with three sizes"
        throw ScenarioError(.file, "--svg: \(file) has no \(plot); accepted: a run \(accepted)")
      }
      do { try Data(chart.svg.utf8).write(to: URL(filePath: svg), options: .atomic) } catch {
        throw ScenarioError(.cannotWrite, "--svg: \(svg) cannot be written: \(error)")
      }
    }
  }
}
