// SPDX-License-Identifier: Apache-2.0

import APICore
import TOML

/// Removes secrets from the text of a bug report.
///
/// Weft logs no secrets, but users paste them into configuration files, comments and URLs.
struct SecretRedactor {
  private static let mark: String = "[redacted]"
  /// Short enough to match misspelt keys.
  private static let keywords: [String] = ["pas", "pw", "auth", "token", "secret", "key"]
  /// Replacing a shorter password, like "weave", would reveal it by the gaps in ordinary text.
  private static let secretLengthMin: Int = 10
  /// How tokens and keys begin, and the interface altnames that store a container's labels.
  private static let markers: [String] = [
    "weft-labels-", "weft-token-1", "weft-root-key-1", "weft-host-key-1",
  ]

  private let file: GeneratedConfigFile
  private let secrets: [String]

  init(_ file: GeneratedConfigFile) {
    var found: [String] = ["WEFT_PASSWORD", "WEAVE_PASSWORD", "WEFT_TOKEN"]
      .compactMap { LaunchOptions.variable($0) }
    for (key, value) in file.settings where Self.isSensitive(key) {
      found += value.texts.map {
        Self.isPath($0, for: key) ? FileIO.tail($0, length: 8192) ?? "" : $0
      }
    }
    self.file = file
    secrets = found.flatMap { $0.split(whereSeparator: \.isNewline) }
      .filter { $0.count >= Self.secretLengthMin }.map(String.init)
  }

  /// The configuration as dotted keys, without comments and without values that may be secrets.
  var configuration: String {
    file.settings.map { key, value in
      // A table that could not be parsed may have any key.
      let isInlineTable: Bool = value.inline.contains("{")
      let isSafe: Bool =
        !Self.isSensitive(key) || key == "mesh.rekey_seconds"
        || value.texts.allSatisfy { Self.isPath($0, for: key) }
      return "\(key) = \(isSafe && !isInlineTable ? value.inline : Self.mark)\n"
    }.joined()
  }

  /// Also escapes terminal control characters.
  func redacted(_ text: String) -> String {
    let rest: String = secrets.reduce(text) { $0.replacing($1, with: Self.mark) }
    let lines: [String] = rest.split(separator: "\n", omittingEmptySubsequences: false).map {
      $0.split(separator: " ", omittingEmptySubsequences: false).map(Self.redacted)
        .joined(separator: " ")
    }
    return TerminalSanitiser.lines(lines.joined(separator: "\n"))
  }

  /// Removes a token, a key, or the value of a parameter like `secret=`.
  private static func redacted(word: Substring) -> String {
    if word.utf8.count > 12, markers.contains(where: { word.contains($0) }) { return mark }
    for part in word.split(separator: "=").dropLast()
    where isSensitive(String(part.split(whereSeparator: "?&,{".contains).last ?? "")) {
      return word[...part.endIndex] + mark
    }
    return String(word)
  }

  private static func isSensitive(_ key: String) -> Bool {
    keywords.contains { key.lowercased().contains($0) }
  }

  private static func isPath(_ value: String, for key: String) -> Bool {
    value.hasPrefix("/") && ["_file", "_files", "_directory"].contains(where: key.hasSuffix)
  }
}
