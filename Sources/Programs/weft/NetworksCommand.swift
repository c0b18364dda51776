// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser
import IPAMAPI

struct NetworksCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "networks",
    abstract: "List the cluster's named networks.",
    discussion: """
      Docker, Compose and podman create these networks. A subnet is released when the last host \
      removes the network. If STATE is not ok, 'weft status' says what to do.

      EXAMPLES
        weft networks
        weft networks --json

      EXIT CODES
        0     success
      \(ExitCodeHelp.commonLines)
      """)

  @OptionGroup var connection: APIClientOptions

  func run() throws { try connection.show(API.listNetworks, as: TextReport.text(networks:)) }
}
