// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import HostAPI

/// The `--memif` and `--memif-socket` options.
struct MemifOptions: ParsableArguments {
  @Flag(
    help: "Create a memif port with the socket \(MemifName.usual) in the container's namespace.")
  var memif: Bool = false

  @Option(
    help: ArgumentHelp(
      "Create a memif port with this socket.",
      discussion: """
        A path on the host (no container needed), or @NAME for an abstract socket in the \
        container's network namespace.
        """, valueName: "path"),
    transform: Self.absolute)
  var memifSocket: String?

  /// The requested memif socket; nil for a veth.
  var socket: String? { memifSocket ?? (memif ? MemifName.usual : nil) }

  /// Throws if the socket requires `--netns` or `--pid` and neither was given.
  func check(_ namespace: NamespaceOptions, container: String?) throws {
    guard let socket else { return }
    guard container == nil else {
      throw ValidationError(
        "a memif port for a Docker container needs --pid: get it with `docker inspect -f "
          + "'{{.State.Pid}}'`")
    }
    if socket.hasPrefix("@"), namespace.netns == nil, namespace.pid == nil {
      throw ValidationError(
        """
        an abstract socket needs a network namespace: add --netns or --pid, or pass a path to \
        --memif-socket
        """)
    }
  }

  static func absolute(_ path: String) -> String {
    if path.hasPrefix("/") || path.hasPrefix("@") || path.isEmpty { return path }
    let directory: String = FileManager.default.currentDirectoryPath
    return URL(fileURLWithPath: "\(directory)/\(path)").standardizedFileURL.path
  }
}
