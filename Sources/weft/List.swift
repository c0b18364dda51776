// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import Inet
import Reports

/// `weft ps`.
struct List: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "ps",
    abstract: "List the containers on the overlay.",
    discussion: """
      One line per container: its identifier in Docker or its network namespace, its MAC \
      address and its addresses. A \
      namespace in /run/netns is shown by its name. A line ends in 'down' and the reason if no \
      frame passes. Containers whose interface is gone are not listed.

      EXAMPLE
        $ weft ps
        c1       02:00:00:00:00:0a 10.32.0.1/12
        pid 4242 02:00:00:00:00:0b 10.32.0.2/12 192.168.7.2/24

      EXIT CODES
        0     listed
        1     weftd failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @Argument(
    help: ArgumentHelp("Only these, each by what is listed or by a name.", valueName: "container"))
  var containers: [String] = []

  @OptionGroup var connection: ConnectionOptions

  func run() throws {
    try connection.show(
      { client throws(ControlClientError) in
        let named = containers.flatMap { (try? client.lookUp($0)) ?? [] }
        return try client.attachments().filter { one in
          let label = one.container ?? ContainerNamespace.label(one.netns)
          return containers.isEmpty || one.addresses.contains { named.contains("\($0.address)") }
            || containers.contains { $0 == label || one.container != nil && $0.hasPrefix(label) }
        }
      },
      as: { TextReport.text($0) })
  }
}
