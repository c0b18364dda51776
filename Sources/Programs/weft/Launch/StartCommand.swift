// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Glibc

struct StartCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "start",
    abstract: "Start Weft again after 'weft stop'.",
    discussion: """
      Starts weftd and the Docker proxy with the existing configuration, and enables start at \
      boot. Unlike 'weft launch', it takes no settings, not even from the environment, and never \
      sets up a new host.

      To start a container, use Docker after 'eval $(weft env)'.

      EXAMPLES
        weft stop && weft start

      EXIT CODES
        0     success, or weftd is already running
        1     this host is not set up, or a container was named
        64    usage error
        69    weftd is not installed, or did not start
        77    permission denied: run as root
        78    invalid settings; nothing was changed
      """)

  /// Whether the arguments are for this command. Any others are for `weave start CONTAINER`.
  static func accepts(_ arguments: ArraySlice<String>) -> Bool {
    arguments.allSatisfy { ["-h", "--help", "--help-hidden", "--version"].contains($0) }
  }

  func run() throws {
    // Other users cannot see the keys, and the launch tells them to use sudo.
    guard geteuid() != 0 || InstalledHost.current.canLaunch else {
      throw LaunchFailure(
        "this host is not set up: run 'weft init' to create a cluster, or 'weft join' to join one")
    }
    try LaunchCommand.parse(["--no-weave"]).launch(readsEnvironment: false)
  }
}
