// SPDX-License-Identifier: Apache-2.0

import ControlClient
import Glibc

/// The commands by which a shell's `docker` goes through the proxy, and back.
///
/// They are meant for `eval`, which hides an exit code: what is wrong goes to standard error.
enum ShellEnvironment {
  /// Weave Net's name for where `DOCKER_HOST` led before.
  private static let memory: String = "ORIG_DOCKER_HOST"

  /// `DOCKER_HOST` as it is without the proxy.
  static var ownDockerHost: String? {
    let now: String? = LaunchOptions.variable("DOCKER_HOST")
    return now == ProxyService.address ? LaunchOptions.variable(memory) : now
  }

  /// Prints what leads to the proxy.
  static func enter() {
    guard isProxyRunning() else { return }
    if let other = ownDockerHost, !other.hasPrefix("unix://") {
      StandardError.write("weft: docker now uses this host's daemon instead of \(other)")
    }
    print("export DOCKER_HOST=\(ProxyService.address) \(memory)=\(quoted(ownDockerHost ?? ""))")
  }

  /// Prints the same as an option of `docker`.
  static func showOption() {
    if isProxyRunning() { print("-H=\(ProxyService.address)") }
  }

  /// Prints what leads back, unless `DOCKER_HOST` has been set otherwise since.
  static func leave() {
    guard LaunchOptions.variable("DOCKER_HOST") == ProxyService.address else { return }
    let host: String =
      ownDockerHost.map { "export DOCKER_HOST=\(quoted($0))" } ?? "unset DOCKER_HOST"
    print("\(host); unset \(memory)")
  }

  /// Starts it if it should run, as after an upgrade from a version without one; else says why not.
  private static func isProxyRunning() -> Bool {
    if ProxyService.isRunning { return true }
    let file: GeneratedConfigFile? = try? GeneratedConfigFile.read()
    let advice: String
    if let file, ControlClient(socketPath: file.socketPath).isServed() {
      if file.proxySettings == nil {
        advice =
          "\(file.hasDocker ? "remove proxy = false from" : "add the line [docker] to")"
          + " \(GeneratedConfigFile.path), and run 'weft stop && weft launch'"
      } else if geteuid() == 0, (try? ProxyService.start()) != nil {
        return true
      } else {
        advice = "run 'weft launch' as root"
      }
    } else {
      advice = "run 'weft launch' first"
    }
    StandardError.write(
      "weft: the Docker proxy is not running, so containers will not join the overlay: \(advice)")
    return false
  }

  private static func quoted(_ text: String) -> String { "'\(text.replacing("'", with: "'\\''"))'" }
}
