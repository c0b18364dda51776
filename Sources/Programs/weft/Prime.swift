// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Reports

/// `weft prime`.
struct Prime: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Wait until the addresses are divided among hosts.",
    discussion: """
      Hosts agree on that when the first of them needs an address. This has them agree now, and \
      returns when they have, however long it takes. From then on each host gives out addresses \
      without asking others.

      EXAMPLES
        weft prime
        weft prime && weft attach --netns c1

      EXIT CODES
        0     they are divided
        1     weftd refused, as without a mesh, or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @OptionGroup var daemon: SocketOptions

  func run() throws {
    try daemon.call(API.prime)
  }
}
