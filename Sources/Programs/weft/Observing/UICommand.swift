// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser
import Flows

struct UICommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "ui", abstract: "Print the URL of the web UI, with its access token.",
    discussion: """
      weftd serves a read-only web UI if its configuration has a [ui] section. The UI shows the \
      hosts, paths, containers and flows of the cluster. The token changes whenever weftd starts.

      EXAMPLES
        weft ui
        ssh -L 6785:127.0.0.1:6785 host-a    # on the browser's machine

      \(ExitCodeHelp.section(failure: "the web UI is disabled"))
      """)

  @OptionGroup var connection: APIClientOptions

  func run() throws {
    try connection.show(API.livePage, as: { "\($0["url"] ?? "")\n" })
  }
}
