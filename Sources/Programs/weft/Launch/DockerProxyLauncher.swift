// SPDX-License-Identifier: Apache-2.0

import DockerProxy
import Glibc
import Posix

/// Starts and stops `weft proxy`, through systemd if available and otherwise directly.
enum DockerProxyLauncher {
  /// The `DOCKER_HOST` value for the proxy.
  static let address: String = "unix://\(ProxyServer.defaultSocketPath)"
  private static let unit: String = "weft-proxy.service"
  private static let logPath: String = "\(DaemonLauncher.logDirectory)/proxy.log"

  /// Does not connect: the proxy would connect to Docker in turn, which starts a stopped one.
  static var isRunning: Bool { HostNetworkQueries.isBound(ProxyServer.defaultSocketPath) }

  /// The listening process, found by its lock for the same reason.
  private static var lockHolder: pid_t? {
    let lock: String = "\(ProxyServer.defaultSocketPath).lock"
    for line in (Files.text("/proc/locks", limit: .max) ?? "").split(separator: "\n") {
      let columns: [Substring] = line.split(separator: " ")
      guard columns.count > 4, columns[1] == "FLOCK" else { continue }
      let directory: String = "/proc/\(columns[4])/fd"
      for name in Files.entries(of: directory)
      where Files.linkTarget(of: "\(directory)/\(name)") == lock
        && identity(of: "\(directory)/\(name)") == identity(of: lock)
      {
        return pid_t(columns[4])
      }
    }
    return nil
  }

  /// A proxy in another mount namespace has another file of the same name.
  private static func identity(of path: String) -> FileIdentity? {
    (try? Files.status(of: path))?.identity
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
    if let id = lockHolder ?? HostNetworkQueries.listener(at: ProxyServer.defaultSocketPath) {
      // Leave a proxy in another PID namespace alone.
      guard id > 0, kill(id, SIGTERM) == 0 else { return }
      _ = DaemonLauncher.wait(seconds: 20) { !isRunning }
    }
  }
}
