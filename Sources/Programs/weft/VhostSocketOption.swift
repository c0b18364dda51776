// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// The `--vhost-socket` option.
struct VhostSocketOption: ParsableArguments {
  @Option(
    help: ArgumentHelp("The socket of a virtual machine's vhost-user port.", valueName: "path"),
    transform: MemifOptions.absolute)
  var vhostSocket: String?

  /// Throws if the arguments also name a Docker container.
  func check(container: String?) throws {
    guard vhostSocket != nil, let container else { return }
    throw ValidationError(
      "'\(container)' is not an address, and a guest is no container: name it with --name")
  }
}
