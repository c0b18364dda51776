// SPDX-License-Identifier: Apache-2.0

import DockerProxy
import Glibc

/// Starts and stops `weft proxy`, through systemd if available and otherwise directly.
enum DockerProxyLauncher {
  /// The `DOCKER_HOST` value for the proxy.
  static let address: String = "unix://\(ProxyServer.defaultSocketPath)"
  private static let unit: String = "weft-proxy.service"
  private static let logPath: String = "\(DaemonLauncher.logDirectory)/proxy.log"

  static var isRunning: Bool {
    HostNetworkQueries.listener(at: ProxyServer.defaultSocketPath) != nil
  }

  /// Starts the proxy if needed and waits until it listens.
  static func start() throws {
    guard !isRunning else { return }
    var logLocation: String = logPath
    if let systemctl = DaemonLauncher.manager(of: unit) {
      logLocation = "'journalctl -u \(unit)'"
      _ = try systemctl.run(["start", unit])
    } else {
      try FileIO.makeDirectory(DaemonLauncher.logDirectory, mode: 0o700)
      _ = try ChildProgram(path: OCIRuntimeWrapper.program).detach(["proxy"], log: logPath)
    }
    guard DaemonLauncher.wait(seconds: 20, until: { isRunning }) else {
      throw LaunchFailure(
        "the Docker proxy did not start; see \(logLocation), fix the cause and launch again",
        code: .unavailable)
    }
    remountSocket()
  }

  /// Passes the new socket to the running containers that mount it.
  static func remountSocket() {
    for failure in GeneratedConfigFile.dockerClient.remountSocket(at: ProxyServer.defaultSocketPath)
    {
      StandardError.write("weft: \(failure)")
    }
  }

  /// Stops the listener. Existing connections continue.
  ///
  /// The socket file stays, so that containers that mount it can still start.
  static func stop() throws {
    _ = try DaemonLauncher.manager(of: unit)?.run(["stop", unit])
    if let id = HostNetworkQueries.listener(at: ProxyServer.defaultSocketPath) {
      // Leave a proxy in another PID namespace alone.
      guard id > 0, kill(id, SIGTERM) == 0 else { return }
      _ = DaemonLauncher.wait(seconds: 20) { !isRunning }
    }
  }
}
