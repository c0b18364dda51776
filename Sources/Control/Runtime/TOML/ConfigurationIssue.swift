// SPDX-License-Identifier: Apache-2.0

/// An error or warning in a configuration file.
package struct ConfigurationIssue: Equatable, Sendable {
  package enum Severity: Equatable, Sendable {
    /// An error that prevents start-up.
    case mistake
    /// A missing interface or address that may appear later, as during boot. weftd waits for it,
    /// but `--check` reports an error.
    case absence
    /// A warning about a valid file.
    case remark
    /// A warning that the status shows too: something has no effect, or admits everybody by
    /// omission. The message must quote no value that could be a secret.
    case hazard

    package var isWarning: Bool { self == .remark || self == .hazard }
  }

  /// The configuration file's path, as given by the caller.
  package let file: String
  /// One-based; nil if the issue has no location.
  package let line: Int?
  /// One-based; set only for syntax errors.
  package let column: Int?
  /// The dotted key, like `workers.cores`; empty if the issue concerns the whole file.
  package let key: String
  package let message: String
  /// A description of the valid values; empty for syntax errors.
  package let accepted: String
  package var weight = Severity.mistake
}

extension ConfigurationIssue: CustomStringConvertible {
  /// One line: `two-hosts-a.toml:12: workers.cores: core 7 does not exist; accepted: 0 to 1`.
  package var description: String {
    var text = file
    if let line { text += ":\(line)" }
    if let column { text += ":\(column)" }
    text += ": "
    if !key.isEmpty { text += "\(key): " }
    text += message
    if !accepted.isEmpty { text += "; accepted: \(accepted)" }
    return text
  }
}

/// All errors in a configuration file, in line order.
package struct ConfigurationErrors: Error, Equatable, Sendable {
  /// Never empty.
  package let issues: [ConfigurationIssue]
}

extension ConfigurationErrors: CustomStringConvertible {
  package var description: String {
    issues.map(\.description).joined(separator: "\n")
  }
}

/// Collects issues up to a limit, because a 1 MiB file can contain hundreds of thousands of errors.
package struct ConfigurationIssueCollector {
  static let countMax = 200

  package let sources: SourceMap
  package private(set) var found: [ConfigurationIssue] = []
  private var omittedCount = 0

  package init(sources: SourceMap) { self.sources = sources }

  package init(file: String) { self.init(sources: SourceMap(mainFile: file)) }

  /// Records an issue at a line of `sources`.
  package mutating func add(
    line: Int?, key: String, _ message: String, accepted: String,
    weight: ConfigurationIssue.Severity = .mistake
  ) {
    let place: SourcePlace? = line.map(sources.place)
    add(
      ConfigurationIssue(
        file: place?.file ?? sources.mainFile, line: place?.line, column: nil, key: key,
        message: message, accepted: accepted, weight: weight))
  }

  /// Records an issue, or only counts it once the limit is reached. Remarks leave room for errors.
  mutating func add(_ issue: ConfigurationIssue) {
    if issue.weight.isWarning, found.count >= Self.countMax / 2 { return }
    if found.count < Self.countMax { found.append(issue) } else { omittedCount += 1 }
  }

  /// Returns the errors in line order, or nil if there are none. `.absence` issues count unless
  /// `waits` is true.
  package func errors(waits: Bool = false) -> ConfigurationErrors? {
    var sorted = sorted.filter { $0.weight == .mistake || $0.weight == .absence && !waits }
    guard !sorted.isEmpty else { return nil }
    if omittedCount > 0 {
      sorted.append(
        ConfigurationIssue(
          file: sources.mainFile, line: nil, column: nil, key: "",
          message: "\(omittedCount) more problems are not shown", accepted: ""))
    }
    return ConfigurationErrors(issues: sorted)
  }

  /// The non-fatal issues, in line order.
  package var remarks: [ConfigurationIssue] { sorted.filter { $0.weight != .mistake } }

  private var sorted: [ConfigurationIssue] {
    func rank(_ issue: ConfigurationIssue, _ offset: Int) -> (String, Int, Int) {
      (issue.file == sources.mainFile ? "" : issue.file, issue.line ?? 0, offset)
    }
    return found.enumerated().sorted {
      rank($0.element, $0.offset) < rank($1.element, $1.offset)
    }.map(\.element)
  }
}
