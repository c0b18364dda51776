// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Flows
import Reports

/// `weft ui`.
struct ShowPage: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "ui", abstract: "Print the address of the live page, with its token.",
    discussion: """
      weftd serves the page if its file has the section [ui]. It shows the mesh, who talks to \
      whom, rates, drops and problems, and changes nothing. The token is new at each start of weftd.

      EXAMPLES
        weft ui
        ssh -L 6785:127.0.0.1:6785 host-a    # where the browser is

      EXIT CODES
        0     printed
        1     no page is served
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @OptionGroup var connection: ConnectionOptions

  func run() throws {
    try connection.show(API.livePage, as: { "\($0["url"] ?? "")\n" })
  }
}
