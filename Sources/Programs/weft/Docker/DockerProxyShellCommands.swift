// SPDX-License-Identifier: Apache-2.0

import APIClient
import Glibc

/// Prints shell commands that point `docker` at the proxy or restore it. Errors go to standard
/// error, because `eval` hides the exit code.
enum DockerProxyShellCommands {
  /// The variable that saves the original `DOCKER_HOST`, as in Weave Net.
  private static let memory: String = "ORIG_DOCKER_HOST"

  /// The user's `DOCKER_HOST`, ignoring the proxy.
  static var ownDockerHost: String? {
    let now: String? = LaunchOptions.variable("DOCKER_HOST")
    return now == DockerProxyLauncher.address ? LaunchOptions.variable(memory) : now
  }

  /// Prints the command that sets `DOCKER_HOST` to the proxy.
  static func enter() {
    guard isProxyRunning() else { return }
    if let other = ownDockerHost, !other.hasPrefix("unix://") {
      StandardError.write("weft: docker now uses this host's daemon instead of \(other)")
    }
    print(
      "export DOCKER_HOST=\(DockerProxyLauncher.address) \(memory)=\(quoted(ownDockerHost ?? ""))")
  }

  /// Prints the `docker -H` option for the proxy.
  static func showOption() {
    if isProxyRunning() { print("-H=\(DockerProxyLauncher.address)") }
  }

  /// Prints the command that restores `DOCKER_HOST`, if it still points to the proxy.
  static func leave() {
    guard LaunchOptions.variable("DOCKER_HOST") == DockerProxyLauncher.address else { return }
    let host: String =
      ownDockerHost.map { "export DOCKER_HOST=\(quoted($0))" } ?? "unset DOCKER_HOST"
    print("\(host); unset \(memory)")
  }

  /// Starts the proxy if it is enabled but not running, as after an upgrade. Prints advice if it is
  /// unavailable.
  static func isProxyRunning() -> Bool {
    if DockerProxyLauncher.isRunning { return true }
    let file: GeneratedConfigFile? = try? GeneratedConfigFile.read()
    let advice: String
    if let file, APIClient(socketPath: file.socketPath).isServed() {
      if file.proxySettings == nil {
        advice =
          "\(file.hasDocker ? "remove proxy = false from" : "add the line [docker] to")"
          + " \(GeneratedConfigFile.path), and run 'weft stop && weft start'"
      } else if geteuid() == 0, (try? DockerProxyLauncher.start()) != nil {
        return true
      } else {
        advice = "run 'weft start' as root"
      }
    } else {
      advice = "run \(InstalledHost(file: file).startCommand) first"
    }
    StandardError.write(
      "weft: the Docker proxy is not running, so containers will not join the overlay: \(advice)")
    return false
  }

  private static func quoted(_ text: String) -> String { "'\(text.replacing("'", with: "'\\''"))'" }
}
