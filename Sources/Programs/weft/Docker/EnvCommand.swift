// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import DNSAPI
import DockerClient
import FoundationEssentials
import HostAPI
import StatusAPI

struct EnvCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "env",
    abstract: "Make 'docker run' attach containers to the overlay.",
    discussion: """
      Without options, prints shell commands for eval that point the docker client at Weft's \
      proxy. Containers created through the proxy get an overlay address and a DNS name on every \
      start. Set WEAVE_CIDR in a container's environment to choose its addresses, or to none to \
      opt out. Docker's configuration and other containers are not affected.

      --install exposes this host and changes the Docker daemon's configuration for all clients: \
      every container uses weftd for DNS, and containers with WEAVE_CIDR join the overlay. Other \
      settings are preserved, and the original file is backed up with the suffix .before-weft. \
      Restart Docker afterwards.

      EXAMPLES
        eval $(weft env)
        docker run --name db -d debian:12 sleep 1000
        docker run -e WEAVE_CIDR=net:10.40.0.0/24 busybox ip address
        eval $(weft env --restore)
        weft env --context
        weft env --install && systemctl restart docker

      EXIT CODES
        0     success
        1     the file cannot be read or written, or Docker would not work with it
      \(ExitCodeHelp.commonLines)
      """)

  /// The mutually exclusive action flags.
  enum Change: String, EnumerableFlag {
    case install, uninstall, restore, context

    static func help(for value: Change) -> ArgumentHelp? {
      switch value {
      case .install: "Add Weft to the Docker daemon's configuration."
      case .uninstall: "Remove Weft from the Docker daemon's configuration."
      case .context: "Create and select a Docker context for the proxy, for all of your shells."
      case .restore: "Print shell commands that stop the docker client from using the proxy."
      }
    }
  }

  @Flag var change: Change?

  @Option(help: ArgumentHelp("The Docker daemon's configuration file.", valueName: "file"))
  var settings: String = defaultSettings

  @OptionGroup var daemon: DaemonSocketOptions

  /// The runtime's name in daemon.json.
  private static let name: String = "weft"
  static let defaultSettings: String = "/etc/docker/daemon.json"

  private var backup: String { settings + ".before-weft" }
  /// A side file that records the DNS server we added, since Docker rejects unknown keys in
  /// daemon.json.
  private var receipt: String { settings + ".by-weft" }

  func run() throws {
    if change != .restore, change != .uninstall, let found = HostRestrictions.docker {
      StandardError.write(TerminalSanitiser.line("weft: \(found.sentence)"))
      if change == .install, settings == Self.defaultSettings, found == HostRestrictions.snap {
        throw LaunchFailure(
          "add --settings /var/snap/docker/current/config/daemon.json, or use 'weft env --context'")
      }
    }
    guard let change else { return DockerProxyShellCommands.enter() }
    guard change != .context else { return try DockerContext.select() }
    guard change != .restore else { return DockerProxyShellCommands.leave() }
    do {
      let before = try JSONValue(file: settings)
      let after = change == .install ? try installed(before) : try uninstalled(before)
      guard after != before else { return print("\(settings) needs no change") }
      if !Self.isInstalled(in: before) { try write(before, to: backup) }
      try write(after, to: settings)
    } catch let error as RequestValidationError {
      throw LaunchFailure("\(error)")
    }
    let manager: String = settings.hasPrefix("/var/snap/") ? "snap" : "systemctl"
    print("\(settings) is changed; restart Docker: \(manager) restart docker")
    guard change == .install else { return }
    print("All Docker containers will then need weftd for DNS. To undo: weft env --uninstall")
  }

  private static func isInstalled(in file: JSONValue) -> Bool {
    file["runtimes"][name]["runtimeArgs"].elements.first == .text(OCIRuntimeWrapper.command)
  }

  /// Returns the configured DNS servers, except the one we added.
  private func otherServers(in file: JSONValue) throws(RequestValidationError) -> [JSONValue] {
    let ours = try JSONValue(file: receipt)["dns"]
    return file["dns"].elements.filter { $0 != ours }
  }

  private func installed(_ before: JSONValue) throws -> JSONValue {
    var after = before
    let status = try daemon.call(API.status)
    let server =
      status.names?.port == 53 ? status.names?.resolver.map { JSONValue.text("\($0)") } : nil
    if let server {
      after["dns"] = .list([server] + (try otherServers(in: before)).filter { $0 != server })
    }
    let start: [JSONValue] = [.text(OCIRuntimeWrapper.command), .text(daemon.client.socketPath)]
    after["runtimes"][Self.name] = .object([
      "path": .text(OCIRuntimeWrapper.program),
      "runtimeArgs": .list(start + (try runtime(of: before))),
    ])
    after["default-runtime"] = .text(Self.name)
    try check(after, beside: status)
    guard let server else { return after }
    _ = try daemon.call(API.expose, ExposeHostRequest.forOwnUse())
    try write(.object(["dns": server]), to: receipt)
    return after
  }

  /// Throws if the new settings would stop Docker or its containers from starting.
  private func check(_ after: JSONValue, beside status: StatusReport) throws {
    let commands = DockerConfigConflictCheck.commandsOfThisHost()
    var found = DockerConfigConflictCheck(settings: settings, after: after, commands: commands)
      .blockers
    if status.names?.port == 53, settings == Self.defaultSettings {
      found += GeneratedConfigFile.dockerClient.containers(publishing: 53).map {
        "the container \($0) publishes port 53 on all addresses, and could not start beside Weft's "
          + "resolver: publish on one address (-p ADDRESS:53:53/udp), or use eval $(weft env)"
      }
    }
    if status.docker == false {
      found.append(
        """
        Docker integration is disabled: add a [docker] section to weftd's configuration and \
        restart weftd
        """
      )
    }
    guard !found.isEmpty else { return }
    throw LaunchFailure("\(settings) was not changed:" + found.map { "\n  \($0)" }.joined())
  }

  /// Returns the settings without Weft. The runtime name stays as an alias of the real runtime,
  /// because existing containers refer to it.
  private func uninstalled(_ before: JSONValue) throws -> JSONValue {
    guard Self.isInstalled(in: before) else { return before }
    let real = before["runtimes"][Self.name]["runtimeArgs"].elements.dropFirst(2)
    let (servers, first) = (try otherServers(in: before), try JSONValue(file: backup))
    var after = before
    after["dns"] = servers.isEmpty ? .null : .list(servers)
    // Without a backup, keep our name as the default; it now points to the original runtime.
    if before["default-runtime"] == .text(Self.name), FileManager.default.fileExists(atPath: backup)
    {
      after["default-runtime"] = first["default-runtime"]
    }
    after["runtimes"][Self.name] = .object([
      "path": real.first ?? .text("runc"), "runtimeArgs": .list(Array(real.dropFirst())),
    ])
    return after
  }

  /// Returns the command line of the underlying OCI runtime.
  private func runtime(of file: JSONValue) throws(RequestValidationError) -> [JSONValue] {
    let name = file["default-runtime"].string ?? "runc"
    let entry = file["runtimes"][name]
    if name == "runc" { return [.text(name)] }
    if name == Self.name, Self.isInstalled(in: file) {
      return Array(entry["runtimeArgs"].elements.dropFirst(2))
    }
    guard entry["path"].string != nil else {
      throw RequestValidationError(
        "Docker's default runtime \(name) is not a runc-compatible binary",
        accepted: "one with a path in \(settings), or use `docker network create -d weft`")
    }
    return [entry["path"]] + entry["runtimeArgs"].elements
  }

  private func write(_ value: JSONValue, to path: String) throws(RequestValidationError) {
    let (files, file) = (FileManager.default, URL(filePath: path).resolvingSymlinksInPath())
    do {
      try files.createDirectory(
        at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
      // The settings may contain a proxy password. The atomic write preserves this mode.
      if path == backup {
        _ = files.createFile(atPath: path, contents: nil, attributes: [.posixPermissions: 0o600])
      }
      try Data((JSONCoding.pretty(value) + "\n").utf8).write(to: file, options: .atomic)
    } catch {
      throw RequestValidationError(
        "\(path) cannot be written", accepted: "this command root privileges")
    }
  }
}
