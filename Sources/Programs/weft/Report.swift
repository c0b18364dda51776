// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Reports

/// `weft report`.
struct Report: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Print the state of the mesh as JSON, with the fields of Weave's report.",
    discussion: """
      For programs that read the report of Weave Net's router: the same fields. \
      'weft status' tells people more.

      A template is one of Go: fields, pipes, range, if, with, else, and the functions len, json, \
      index, eq, ne, not, println and printf.

      EXAMPLES
        weft report
        weft report -f '{{.Router.Name}}'
        weft report -f '{{range .Router.Peers}}{{println .NickName}}{{end}}'
        weft report | jq '.Router.Peers | length'

      EXIT CODES
        0     printed
        1     weftd failed, or has no mesh to tell of
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @Option(
    name: .shortAndLong,
    help: ArgumentHelp("Print what a template makes of it.", valueName: "template"))
  var format: String?

  @Flag(help: "Print JSON, as without a template.")
  var json = false

  @OptionGroup var daemon: SocketOptions

  func run() throws {
    let report = try daemon.call(API.report, format.map { [$0] } ?? [])
    print(report, terminator: "")
  }
}
