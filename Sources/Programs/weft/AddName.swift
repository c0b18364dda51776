// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import Reports

/// `weft dns-add`.
struct AddName: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "dns-add",
    abstract: "Give a container, or another machine, a name.",
    usage: "weft dns-add [--socket <path>] [<ip> ...] [<container>] [-h <name>]",
    discussion: """
      Containers of all hosts find it by the name then. It goes with the container; that of a \
      machine which is none stays until it is removed. Without addresses the name is for all that \
      the container has; without a name it is that of its network namespace.

      EXAMPLES
        weft dns-add c1 -h db
        weft dns-add 10.32.0.7 c1 -h db.weave.local
        weft dns-add 192.0.2.7 -h printer

      EXIT CODES
        0     it has the name
        1     weftd refused or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """,
    helpNames: .long)

  @OptionGroup var names: NameOptions
  @OptionGroup var daemon: SocketOptions

  func validate() throws {
    guard names.hostname != nil || names.request.container != nil else {
      throw ValidationError("a machine that is no container needs a name: give -h <name>")
    }
  }

  func run() throws {
    _ = try daemon.ask { client throws(ControlClientError) in try client.addNames(names.request) }
  }
}
