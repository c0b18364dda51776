// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import Reports

/// `weft dns-lookup`.
struct LookUpName: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "dns-lookup",
    abstract: "Print the addresses of a name, or the name of an address.",
    usage: "weft dns-lookup [--socket <path>] <name>",
    discussion: """
      Prints a line for each address, and nothing if there is no such name. It knows the names of \
      containers and no others.

      EXAMPLES
        weft dns-lookup c1
        weft dns-lookup 10.32.0.1

      EXIT CODES
        0     printed, be it nothing
        1     weftd refused or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @Argument(help: ArgumentHelp("A name, with or without the domain, or an address."))
  var name: String

  @OptionGroup var daemon: SocketOptions

  func validate() throws {
    guard !name.isEmpty else { throw ValidationError("the name is empty: give one like c1") }
  }

  func run() throws {
    let lines = try daemon.ask { client throws(ControlClientError) in try client.lookUp(name) }
    for line in lines { print(line) }
  }
}
