// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser
import DockerClient
import DockerProxy
import HostAPI
import TOML

struct ProxyCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "proxy",
    abstract: "Run the Docker API proxy used by 'weft env' (started by 'weft launch').",
    usage: "weft proxy [--listen <path>] [--config <file>]",
    discussion: """
      Forwards all requests to Docker unchanged, except container creation, which is modified so \
      that the container joins the overlay. Clients need permission to open Docker's own socket.

      Settings come from the [docker] section of weftd's configuration. The proxy exits \
      immediately if that section is missing or sets proxy = false. Otherwise it runs until it \
      receives a signal; open connections then continue.

      EXAMPLES
        weft proxy --config /etc/weft/other.toml --listen /run/other-docker.sock

      EXIT CODES
        0     the proxy is disabled in the configuration
        1     cannot read the configuration, or cannot listen
        64    usage error
      """)

  @Option(help: ArgumentHelp("The socket to listen on.", valueName: "path"))
  var listen: String = ProxyServer.defaultSocketPath

  @Option(help: ArgumentHelp("weftd's configuration file.", valueName: "file"), completion: .file())
  var config: String = GeneratedConfigFile.path

  /// For the systemd unit, whose proxy lacks the privileges to mount.
  @Flag(help: .private)
  var remount: Bool = false

  /// Runs the `PluginStandby` in place of the proxy.
  @Flag(help: .private)
  var standby: Bool = false

  func run() throws {
    if standby { return try StandbyLauncher(configuredAt: config).serve() }
    guard let file = try settingsFile() else {
      throw LaunchFailure(
        "there is no \(config): run \(InstalledHost.current.startCommand), or give --config")
    }
    guard let settings = file.proxySettings else {
      return print("the proxy is disabled in \(config)")
    }
    if remount {
      guard DaemonLauncher.wait(seconds: 20, until: { DockerProxyLauncher.isRunning }) else {
        return
      }
      return DockerProxyLauncher.remountSocket()
    }
    var server = ProxyServer(socketPath: listen, settings)
    do throws(RequestValidationError) { try server.run() } catch {
      throw LaunchFailure("\(error)")
    }
  }

  /// Under systemd, files that were cut short give way to the last valid ones, as for weftd.
  private func settingsFile() throws -> GeneratedConfigFile? {
    let file: GeneratedConfigFile? = try GeneratedConfigFile.read(config)
    guard file?.isIntact != true, config == GeneratedConfigFile.path,
      LaunchOptions.variable("INVOCATION_ID") != nil, let copy = LastValidFiles.read()
    else { return file }
    return GeneratedConfigFile(text: copy.settings)
  }
}

extension GeneratedConfigFile {
  static let defaultEngineSocket: String = "/run/docker.sock"

  /// Whether the file has content, and it and its folder can be parsed.
  fileprivate var isIntact: Bool {
    !text.allSatisfy(\.isWhitespace) && !outline.hasSyntaxError && folder.isComplete
  }

  /// Whether the file has a `[docker]` section.
  var hasDocker: Bool { folder.sections.contains("docker") || outline.hasSection("docker") }

  /// The name by which Docker knows Weft's drivers.
  var dockerDriver: String {
    let socket: Substring? = texts(of: "docker.plugin").first?.split(separator: "/").last
    return socket.map { String($0.dropLast(".sock".count)) } ?? "weft"
  }

  /// Nil if the Docker proxy is disabled.
  var proxySettings: ProxySettings? {
    hasDocker && texts(of: "docker.proxy") != ["false"] ? dockerSettings : nil
  }

  var dockerSettings: ProxySettings {
    var settings = ProxySettings(
      engineSocket: texts(of: "docker.engine").first ?? Self.defaultEngineSocket,
      daemonSocket: socketPath)
    settings.engineSettings = texts(of: "docker.settings").first ?? settings.engineSettings
    settings.driver = dockerDriver
    settings.attachesAll = texts(of: "docker.attach_all") != ["false"]
    settings.setsResolver = texts(of: "docker.set_resolver") != ["false"]
    settings.hasDNSFallback = texts(of: "firewall.enabled") != ["false"]
    settings.rewritesInspect = texts(of: "docker.rewrite_inspect") == ["true"]
    return settings
  }

  /// A client for the Docker that this host's configuration names.
  static var dockerClient: DockerClient {
    let socket: String? = (try? read())?.texts(of: "docker.engine").first
    return DockerClient(socketPath: socket ?? defaultEngineSocket, timeout: .seconds(10))
  }
}
