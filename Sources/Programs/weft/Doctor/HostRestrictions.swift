// SPDX-License-Identifier: Apache-2.0

import APICore
import DockerClient
import HostAPI
import Posix

/// Finds what confines Docker or Weft on this host: a rootless Docker, Docker's snap and SELinux.
enum HostRestrictions {
  static var selinux: HostCheckResult? {
    guard Files.text("/sys/fs/selinux/enforce", limit: 16)?.first == "1" else { return nil }
    return HostCheckResult(
      .kernel, .note, "SELinux is enforcing, and Weft is untested with it",
      advice: "'ausearch -m avc -ts recent' shows whether it has denied something")
  }

  /// Describes a Docker that Weft cannot fully serve. Nil also if Docker does not answer, which
  /// `weft status` and the proxy report.
  static var docker: HostCheckResult? {
    if let host: String = DockerProxyShellCommands.ownDockerHost,
      host.hasPrefix("unix:///run/user/"),
      host.hasSuffix("/docker.sock")
    {
      return rootless(at: String(host.dropFirst("unix://".count)))
    }
    let client: DockerClient = GeneratedConfigFile.dockerClient.with(timeout: .seconds(2))
    guard Files.exists(client.socketPath) else {
      return Files.entries(of: "/run/user").map { "/run/user/\($0)/docker.sock" }
        .first(where: Files.exists).map(rootless(at:))
    }
    guard let info: JSONValue = try? client.get("/info") else { return nil }
    if info["SecurityOptions"].elements.contains(.text("name=rootless")) {
      return rootless(at: client.socketPath)
    }
    return info["DockerRootDir"].string?.hasPrefix("/var/snap/") == true ? snap : nil
  }

  static var snap: HostCheckResult {
    HostCheckResult(
      .configuration, .note,
      "Docker is a snap, which does not read \(EnvCommand.defaultSettings) and is "
        + "untested with Weft",
      advice: "if Docker is denied Weft's sockets, install it from a .deb package")
  }

  private static func rootless(at socket: String) -> HostCheckResult {
    HostCheckResult(
      .configuration, .note, "Docker at \(socket) is rootless, which Weft does not support",
      advice: "use a Docker daemon that runs as root")
  }
}
