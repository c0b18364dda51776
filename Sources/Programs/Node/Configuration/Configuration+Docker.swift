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
  }
}

extension ConfigurationReader {
  /// What `[docker]` says; nil if it is not there.
  mutating func docker(of section: Section) -> Configuration.Docker? {
    let plugin = value(ConfigurationSettings.pluginSocket, in: section) ?? ""
    let engine = value(ConfigurationSettings.engineSocket, in: section) ?? ""
    let settings = value(ConfigurationSettings.dockerSettings, in: section) ?? ""
    guard section.line != nil else { return nil }
    return Configuration.Docker(plugin: plugin, engine: engine, settings: settings)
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

  private static func docker(_ name: String, _ meaning: String) -> ConfigurationKeyName {
    ConfigurationKeyName(table: "docker", name: name, takesEffect: .restart, meaning: meaning)
  }
}
