// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import Reports

/// `weft dns-remove`.
struct RemoveName: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "dns-remove",
    abstract: "Take names from a container, or another machine.",
    usage: "weft dns-remove [--socket <path>] [<ip> ...] [<container>] [-h <name>]",
    discussion: """
      Takes what fits all that is given. Only names that were given on this host can be taken.

      EXAMPLES
        weft dns-remove c1 -h db
        weft dns-remove c1
        weft dns-remove 192.0.2.7 -h printer

      EXIT CODES
        0     this host gives no such name any more
        1     weftd refused or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """,
    helpNames: .long)

  @OptionGroup var names: NameOptions
  @OptionGroup var daemon: SocketOptions

  func run() throws {
    let report = try daemon.ask { client throws(ControlClientError) in
      try client.removeNames(names.request)
    }
    guard report.removed == 0 else { return }
    StandardError.write("weft: this host gave no such name; 'weft status dns' says which one did")
  }
}
