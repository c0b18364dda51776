// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import DockerProxy
import Reports

/// `weft proxy`.
struct Proxy: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    abstract: "Serve the socket before Docker's that 'weft env' names; 'weft launch' starts it.",
    usage: "weft proxy [--listen <path>] [--config <file>]",
    discussion: """
      Passes all on to Docker as it is, except for the request that creates a container: that \
      container joins the overlay. Only those are let in who may open Docker's own socket.

      It takes its settings from the section [docker] of weftd's file, and ends at once if there \
      is none or it has proxy = false. Else it runs until it gets a signal; connections that are \
      open then go on.

      EXAMPLES
        weft proxy --config /etc/weft/other.toml --listen /run/other-docker.sock

      EXIT CODES
        0     the file wants no proxy
        1     it cannot read the file, or listen
        64    the command line is wrong
      """)

  @Option(help: ArgumentHelp("Its own socket.", valueName: "path"))
  var listen: String = ProxyServer.usualSocketPath

  @Option(help: ArgumentHelp("weftd's file.", valueName: "file"), completion: .file())
  var config: String = LaunchFile.path

  func run() throws {
    try LaunchFailure.told {
      guard let file = try LaunchFile.read(config) else {
        throw LaunchFailure("there is no \(config): run 'weft launch', or give --config")
      }
      guard let settings = file.proxySettings else { return print("\(config) wants no proxy") }
      var server: ProxyServer = ProxyServer(socketPath: listen, settings)
      do throws(RequestError) { try server.run() } catch { throw LaunchFailure("\(error)") }
    }
  }
}

extension LaunchFile {
  /// Where Docker's API is unless the file says otherwise.
  static let usualEngineSocket: String = "/run/docker.sock"

  /// Whether its daemon works with Docker.
  var hasDocker: Bool {
    values.contains { $0.key.hasPrefix("docker.") }
      || text.split(whereSeparator: \.isNewline).contains { $0.hasPrefix("[docker]") }
  }

  /// What it says of the proxy; nil if there is to be none.
  var proxySettings: ProxySettings? {
    guard hasDocker, texts(of: "docker.proxy") != ["false"] else { return nil }
    var settings: ProxySettings = ProxySettings(
      engineSocket: texts(of: "docker.engine").first ?? Self.usualEngineSocket,
      daemonSocket: socketPath)
    if let name = texts(of: "docker.plugin").first?.split(separator: "/").last {
      settings.driver = String(name.dropLast(".sock".count))
    }
    settings.attachesAll = texts(of: "docker.attach_all") != ["false"]
    settings.setsResolver = texts(of: "docker.set_resolver") != ["false"]
    return settings
  }
}
