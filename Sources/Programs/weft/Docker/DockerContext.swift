// SPDX-License-Identifier: Apache-2.0

import DockerClient
import APICore
import ArgumentParser

/// The Docker context that points the current user's docker client at the proxy.
enum DockerContext {
  private static let name: String = "weft"
  /// Without this flag, the client of Docker 20.10 pings the daemon for any command, which starts a
  /// stopped one.
  static let offline: String = "--host=unix:///dev/null"

  /// False also if the client's configuration cannot be read.
  static var isSelected: Bool {
    let directory: String =
      LaunchOptions.variable("DOCKER_CONFIG") ?? "\(LaunchOptions.variable("HOME") ?? "")/.docker"
    return (try? JSONValue(file: "\(directory)/config.json"))?["currentContext"] == .text(name)
  }

  /// Creates or updates the context, and makes it the current one.
  static func select() throws {
    guard DockerProxyShellCommands.isProxyRunning() else { throw ExitCode(69) }
    guard let docker = ChildProgram("docker") else {
      throw LaunchFailure("there is no docker command in PATH: install Docker's client")
    }
    let exists: Bool = try docker.run([offline, "context", "inspect", name]).isSuccess
    let definition: [String] = [
      exists ? "update" : "create", name, "--description", "Docker through Weft's proxy",
      "--docker", "host=\(DockerProxyLauncher.address)",
    ]
    for words in [definition, ["use", name]] {
      let (isSuccess, output) = try docker.run([offline, "context"] + words)
      guard isSuccess else { throw LaunchFailure("docker context \(words[0]) failed: \(output)") }
    }
    print("docker now uses the context \(name). To undo: docker context use default")
    if let host = LaunchOptions.variable("DOCKER_HOST"), host != DockerProxyLauncher.address {
      StandardError.write("weft: DOCKER_HOST overrides the context: unset DOCKER_HOST")
    }
  }
}
