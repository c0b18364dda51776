// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import Reports

/// Which memif socket a command is about.
struct MemifOptions: ParsableArguments {
  @Flag(help: "A memif port, at the socket \(MemifName.usual) in the container's namespace.")
  var memif: Bool = false

  @Option(
    help: ArgumentHelp(
      "A memif port at this socket.",
      discussion: """
        A file's path on this host, which needs no container, or @ and an abstract name in the \
        container's network namespace.
        """, valueName: "path"),
    transform: Self.absolute)
  var memifSocket: String?

  /// Nil for a veth.
  var socket: String? { memifSocket ?? (memif ? MemifName.usual : nil) }

  /// Throws if the socket needs a namespace that is not named.
  func check(_ namespace: NamespaceOptions, container: String?) throws {
    guard let socket else { return }
    guard container == nil else {
      throw ValidationError(
        "a container of Docker gets a memif port by its process: give --pid, as "
          + "`docker inspect -f '{{.State.Pid}}'` prints it")
    }
    if socket.hasPrefix("@"), namespace.netns == nil, namespace.pid == nil {
      throw ValidationError(
        "an abstract socket is in a container: give --netns or --pid, or a file by --memif-socket")
    }
  }

  private static func absolute(_ path: String) -> String {
    if path.hasPrefix("/") || path.hasPrefix("@") || path.isEmpty { return path }
    let directory: String = FileManager.default.currentDirectoryPath
    return URL(fileURLWithPath: "\(directory)/\(path)").standardizedFileURL.path
  }
}
