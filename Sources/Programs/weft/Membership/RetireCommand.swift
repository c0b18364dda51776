// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import MeshAPI
import StatusAPI

struct RetireCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "retire",
    abstract: "Retire this ephemeral host now, without waiting for its term.",
    discussion: """
      The members forget the host and take its addresses back, and its containers lose the other \
      hosts. With systemd, this runs when the machine powers off, but not when it reboots. If \
      weftd starts again, the host joins as a newcomer, provided that its invitation is open.

      EXAMPLES
        weft retire

      \(ExitCodeHelp.section(failure: "this host is not ephemeral"))
      """)

  @Flag(help: "Succeed without a change if this host is not ephemeral, or weftd is not running.")
  var ifEphemeral: Bool = false

  @OptionGroup var daemon: DaemonSocketOptions

  func run() throws {
    if ifEphemeral, (try? daemon.client.call(API.status))?.mesh?.membership?.termSeconds == nil {
      return
    }
    try daemon.call(API.retire)
    print("This host has retired.")
  }
}
