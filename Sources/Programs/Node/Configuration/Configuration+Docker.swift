// SPDX-License-Identifier: Apache-2.0

extension Configuration {
  /// How Docker finds this host's network.
  package struct Docker: Equatable, Sendable {
    /// The socket at which Docker looks for the drivers.
    package var plugin: String
    /// The socket of Docker's own API.
    package var engine: String
    /// The file of Docker's settings.
    package var settings: String
    /// Whether `weft launch` starts the proxy, which reads this and the next two itself.
    package var hasProxy: Bool
    /// Whether the proxy attaches containers without `WEAVE_CIDR`.
    package var attachesAll: Bool
    /// Whether the proxy gives containers the resolver.
    package var setsResolver: Bool
  }
}

extension ConfigurationReader {
  /// What `[docker]` says; nil if it is not there.
  mutating func docker(of section: Section) -> Configuration.Docker? {
    let plugin = value(ConfigurationSettings.pluginSocket, in: section) ?? ""
    let engine = value(ConfigurationSettings.engineSocket, in: section) ?? ""
    let settings = value(ConfigurationSettings.dockerSettings, in: section) ?? ""
    let hasProxy: Bool = value(ConfigurationSettings.hasProxy, in: section) ?? true
    let attachesAll: Bool = value(ConfigurationSettings.attachesAll, in: section) ?? true
    let setsResolver: Bool = value(ConfigurationSettings.setsResolver, in: section) ?? true
    guard section.line != nil else { return nil }
    return Configuration.Docker(
      plugin: plugin, engine: engine, settings: settings, hasProxy: hasProxy,
      attachesAll: attachesAll, setsResolver: setsResolver)
  }
}

/// The keys of `[docker]`.
extension ConfigurationSettings {
  static let pluginSocket = ConfigurationSetting<String>.text(
    docker("plugin", "The unix socket at which Docker looks for the drivers."),
    default: "/run/docker/plugins/weft.sock", accepted: "an absolute path of at most 90 bytes",
    rule: socketProblem)

  static let engineSocket = ConfigurationSetting<String>.text(
    docker("engine", "The unix socket of Docker's own API, which tells of its containers."),
    default: "/run/docker.sock", accepted: "an absolute path of at most 90 bytes",
    rule: socketProblem)

  static let dockerSettings: ConfigurationSetting<String> = .text(
    docker("settings", "Docker's own file, which is read to see whether it asks weftd for names."),
    default: "/etc/docker/daemon.json", accepted: "the absolute path of a file"
  ) { filePath($0).complaints.first?.message }

  static let hasProxy: ConfigurationSetting<Bool> = .flag(
    docker("proxy", "Whether `weft launch` starts the proxy that `weft env` names."), default: true)

  static let attachesAll: ConfigurationSetting<Bool> = .flag(
    docker("attach_all", "Whether the proxy attaches containers without `WEAVE_CIDR`, too."),
    default: true)

  static let setsResolver: ConfigurationSetting<Bool> = .flag(
    docker(
      "set_resolver", "Whether the proxy gives containers the resolver, and a host name."),
    default: true)

  private static func docker(_ name: String, _ meaning: String) -> ConfigurationKeyName {
    ConfigurationKeyName(table: "docker", name: name, takesEffect: .restart, meaning: meaning)
  }
}
