// SPDX-License-Identifier: Apache-2.0

extension Configuration {
  /// How connections are recorded.
  package struct Flows: Equatable, Sendable {
    /// Whether they are although nobody has asked.
    package var isEnabled: Bool = false
    /// The absolute path of the file that gets them; nil: none does.
    package var file: String?
    /// At this size it is rotated.
    package var fileMebibytes: Int = 64
    /// Rotated files that stay.
    package var keptFileCount: Int = 3
  }
}

/// The keys of `[flows]`.
extension ConfigurationSettings {
  static let recordsFlows: ConfigurationSetting<Bool> = .flag(
    flows(
      "enabled",
      "Whether they are recorded all the time. Else they are for an hour after `weft flows`, and "
        + "while a policy only reports."),
    default: false)

  static let flowFile: ConfigurationSetting<String?> = .optionalText(
    flows(
      "file",
      "A file that gets each record as a line of JSON; with it they are recorded all the time. "
        + "Under systemd it has to be in /var/log/weft."),
    default: "none", accepted: "the absolute path of a file", parse: filePath)

  static let flowFileMebibytes: ConfigurationSetting<Int> = .number(
    flows("file_mib", "The size at which that file becomes FILE.1, and FILE.1 becomes FILE.2."),
    in: 1...65_536, default: Configuration.Flows().fileMebibytes, unit: "MiB")

  static let keptFlowFiles: ConfigurationSetting<Int> = .number(
    flows("files_kept", "How many such files stay."), in: 1...100,
    default: Configuration.Flows().keptFileCount)

  private static func flows(_ name: String, _ meaning: String) -> ConfigurationKeyName {
    ConfigurationKeyName(table: "flows", name: name, takesEffect: .reload, meaning: meaning)
  }
}

extension ConfigurationReader {
  /// What `[flows]` says.
  mutating func flows(of section: Section) -> Configuration.Flows {
    Configuration.Flows(
      isEnabled: value(ConfigurationSettings.recordsFlows, in: section) ?? false,
      file: value(ConfigurationSettings.flowFile, in: section) ?? nil,
      fileMebibytes: value(ConfigurationSettings.flowFileMebibytes, in: section) ?? 0,
      keptFileCount: value(ConfigurationSettings.keptFlowFiles, in: section) ?? 0)
  }
}
