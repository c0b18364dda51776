// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser
import IPAMAPI

struct PrimeCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "prime",
    abstract: "Initialise IPAM and wait until it is ready.",
    discussion: """
      Hosts normally agree on how to divide the address range at the first allocation. This \
      command starts the consensus now and waits for it, without a timeout. Afterwards each host \
      allocates addresses independently.

      EXAMPLES
        weft prime
        weft prime && weft attach --netns c1

      \(ExitCodeHelp.meshSection)
      """)

  @OptionGroup var daemon: DaemonSocketOptions

  func run() throws {
    try daemon.call(API.prime)
  }
}
