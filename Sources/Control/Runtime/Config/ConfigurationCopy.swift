// SPDX-License-Identifier: Apache-2.0

package import TOML

/// A running configuration as text, from which it can be loaded without its files.
///
/// The files alone would not do: after SIGHUP, they have keys that wait for a restart.
package struct ConfigurationCopy: Sendable {
  /// The keys outside of repeated sections, as TOML.
  package let settings: String
  /// Only their repeated sections and policies count.
  package let files: ConfigurationFiles

  package init(settings: String, files: ConfigurationFiles) {
    self.settings = settings
    self.files = files
  }

  func reader() throws(ConfigurationErrors) -> ConfigurationReader {
    var reader = ConfigurationReader(files, isFragment: false)
    let repeated: [String] = SectionDocumentation.all.filter(\.isRepeated).map(\.name)
    reader.rootTable = try TOMLFile.members(of: settings, file: files.sources.mainFile)
      .merging(reader.rootTable.filter { repeated.contains($0.key) }) { $1 }
    return reader
  }
}

extension Configuration {
  /// The value for `ConfigurationCopy.settings`. Secrets are only named by their files.
  package var settingsText: String {
    var lines: [String] = []
    for (header, settings) in ConfigurationSchema.sections where header.kind != .repeated {
      let storage: SectionStorage = self[section: header.name]
      if header.kind == .featureSwitch, !storage.isPresent { continue }
      let assignments: [String] = settings.compactMap { setting in
        storage.nodes[setting.name].map { "\(setting.name) = \($0.inline)" }
      }
      // The keys without a section are the first of the schema.
      if !header.name.isEmpty, storage.isPresent || !assignments.isEmpty {
        lines.append("[\(header.name)]")
      }
      lines += assignments
    }
    return lines.map { "\($0)\n" }.joined()
  }
}
