// SPDX-License-Identifier: Apache-2.0

/// The documentation of one key, derived from its `Setting`.
package struct KeyDocumentation: Equatable, Sendable {
  /// How a changed value reaches a running weftd.
  package enum Effect: String, Sendable {
    case reload
    case restart
  }

  /// The section; empty for the top of the file.
  package let table: String
  package let name: String
  package let type: String
  /// The default, as a value or in words; nil for a required key.
  package let fallback: String?
  /// The valid values, in words.
  package let accepted: String
  package let takesEffect: Effect
  package let meaning: String

  package var dottedName: String { table.isEmpty ? name : "\(table).\(name)" }
}

/// The documentation of one section, derived from its `SectionSchema`.
package struct SectionDocumentation: Equatable, Sendable {
  package let name: String
  package let isRepeated: Bool
  /// Whether the presence of the section enables a feature.
  package let isSwitch: Bool
  package let meaning: String
  package let keys: [KeyDocumentation]

  package var header: String { isRepeated ? "[[\(name)]]" : "[\(name)]" }

  package static let all: [Self] = ConfigurationSchema.sections.map { header, settings in
    let isRepeated: Bool = header.kind == .repeated
    return SectionDocumentation(
      name: header.name, isRepeated: isRepeated, isSwitch: header.kind == .featureSwitch,
      meaning: header.help,
      keys: settings.map {
        KeyDocumentation(
          table: header.name, name: $0.name, type: $0.typeName, fallback: $0.defaultText,
          accepted: $0.accepted,
          takesEffect: isRepeated || $0.reload.isPossible ? .reload : .restart, meaning: $0.help)
      })
  }
}

/// Generates the reference of all keys.
package enum ConfigurationReference {
  /// The page `docs/reference/configuration.md`.
  package static var markdown: String {
    introduction + SectionDocumentation.all.map(markdown(of:)).joined(separator: "\n")
  }

  private static func markdown(of table: SectionDocumentation) -> String {
    let title = table.name.isEmpty ? "The top of the file" : "`\(table.header)`"
    let rows = table.keys.map { key in
      let fallback = key.fallback.map { key.hasDescriptiveDefault ? $0 : "`\($0)`" }
      // Restarting one host with another range only cuts that host off.
      let change: String = key.dottedName == "ipam.range" ? "all hosts" : key.takesEffect.rawValue
      return "| `\(key.name)` | \(key.type) | \(fallback ?? "required") | \(key.accepted) "
        + "| \(change) | \(key.meaning) |\n"
    }
    return """
      ## \(title)

      \(table.meaning)

      | key | type | default | accepted | changed by | meaning |
      | --- | --- | --- | --- | --- | --- |
      \(rows.joined())
      """
  }

  private static let introduction = """
    # Configuration

    `weftd --config /etc/weft/weft.toml` reads that file and the folder `weft.d` beside it.
    `weft check` validates them on any machine, and `weftd --check FILE` also against this host.
    `configs/` has examples, and `/usr/share/weft/weft.schema.json` is a JSON Schema for editors.

    The folder is named after its file. It has more keys in `*.toml`, and NetworkPolicies in
    `*.yaml` or `*.yml`. Sections in double brackets add up, and any other key may be set only once.
    Hidden files, `*.disabled` and backups such as `*~` or `*.dpkg-old` are skipped. A subfolder
    with files, `*.json`, `*.yaml.txt` or a misnamed policy is an error; other files cause a
    warning.
    A file or folder that cannot be read is an error. If the main file is a link, its folder is
    still the one beside the link.

    Parsing is strict: an unknown key, a quoted number or a value with a unit is an error. All
    errors are reported at once, each with its line and the accepted values:

        two-hosts-a.toml:12: workers.cores: core 7 does not exist; accepted: 0 to 1

    Parsing a file stops at its first syntax error. A file is UTF-8, or UTF-16 with a byte order
    mark, and at most 1 MiB. The folder may have 4,096 files, and all files together 16 MiB. An
    absent key has its default. `[mesh]`, `[docker]`, `[metrics]` and `[ui]` enable a feature even
    when empty; other empty sections can be omitted.

    `weft reload` applies the files. Keys marked "reload" take effect without packet loss, also on
    SIGHUP. For keys marked "restart", `weft reload` hands the host over to a new `weftd`. It
    refuses to remove `[mesh]`, or to change `api.socket`, `store.path`, `store.owner`,
    `mesh.name`, `mesh.keys_directory` or `ipam.range`. If a file has an error, nothing changes.

    This page is generated from `Sources/Control/*/Settings`. To update it, run
    `WEFT_UPDATE_DOCS=1 swift test --filter ConfigurationReferenceTests`.


    """
}

extension KeyDocumentation {
  /// Whether the default is a description and not a value one could write.
  fileprivate var hasDescriptiveDefault: Bool {
    guard let fallback else { return false }
    return !fallback.hasPrefix("\"") && Int(fallback) == nil && Bool(fallback) == nil
  }
}
