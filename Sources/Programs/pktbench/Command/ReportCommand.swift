// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// `pktbench report`: shows results that were measured before.
struct ReportCommand: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "report", abstract: "Shows a result file as a table, or makes a page of it.",
    discussion: ExitStatus.help)

  @Argument(help: ArgumentHelp("Results, as --json wrote them.", valueName: "file"))
  var file: String

  @Option(help: ArgumentHelp("Write a page with plots to this file.", valueName: "file"))
  var html: String?

  func run() throws {
    try ScenarioRunner.told {
      let output: ReportOutput = ReportOutput(json: nil, html: html)
      try output.check()
      try output.write(try Report(file: file))
    }
  }
}
