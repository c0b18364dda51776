// SPDX-License-Identifier: Apache-2.0

import DockerProxy

/// Starts the `PluginStandby`, through systemd if available and otherwise directly.
struct StandbyLauncher {
  private static let unit: String = "weft-standby.service"

  private let socket: String
  private let standby: PluginStandby

  init(configuredAt path: String = GeneratedConfigFile.path) {
    // A broken file may be why weftd is down. The defaults then apply.
    let file: GeneratedConfigFile = (try? GeneratedConfigFile.read(path)) ?? GeneratedConfigFile([])
    socket = file.texts(of: "docker.plugin").first ?? "/run/docker/plugins/weft.sock"
    standby = PluginStandby(pluginSocket: socket, file.dockerSettings)
  }

  /// Only warns of a failure, as Docker then merely takes longer.
  func startIfNeeded() {
    guard !HostNetworkQueries.isBound(socket), standby.isNeeded else { return }
    do {
      var log: String = "\(DaemonLauncher.logDirectory)/standby.log"
      if let systemctl = DaemonLauncher.manager(of: Self.unit) {
        log = "'journalctl -u \(Self.unit)'"
        _ = try systemctl.run(["start", Self.unit])
      } else {
        _ = try ChildProgram(path: OCIRuntimeWrapper.program).detach(
          ["proxy", "--standby"], log: log)
      }
      guard DaemonLauncher.wait(seconds: 10, until: { HostNetworkQueries.isBound(socket) }) else {
        throw LaunchFailure("see \(log)")
      }
    } catch {
      StandardError.write(
        "weft: 'docker stop' will be slow, as the standby did not start: \(error)")
    }
  }

  func serve() throws {
    let start: SuspendingClock.Instant = .now
    var standby: PluginStandby = standby
    do {
      try standby.run(
        clock: { .now - start }, daemonExists: { DaemonLauncher.launchedDaemon != nil })
    } catch {
      throw LaunchFailure("cannot listen at \(socket): \(error)")
    }
  }
}
