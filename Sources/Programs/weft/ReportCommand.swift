// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser
import StatusAPI

struct ReportCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "report",
    abstract: "Print the mesh state as JSON, in the format of 'weave report'.",
    discussion: """
      For tools that parse Weave Net's report. 'weft status -v' shows more detail.

      Templates use Go syntax: fields, pipes, range, if, with, else, and the functions len, json, \
      index, eq, ne, not, println and printf.

      EXAMPLES
        weft report
        weft report -f '{{.Router.Name}}'
        weft report -f '{{range .Router.Peers}}{{println .NickName}}{{end}}'
        weft report | jq '.Router.Peers | length'

      \(ExitCodeHelp.section(failure: "weftd failed, or has no mesh"))
      """)

  @Option(
    name: .shortAndLong,
    help: ArgumentHelp("Format the output with a Go template.", valueName: "template"))
  var format: String?

  @Flag(help: "Print JSON (the default).")
  var json = false

  @OptionGroup var daemon: DaemonSocketOptions

  func run() throws {
    let report = try daemon.call(API.report, format.map { [$0] } ?? [])
    print(report, terminator: "")
  }
}
