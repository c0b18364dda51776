// SPDX-License-Identifier: Apache-2.0

/// One thing that is wrong with a configuration file, or to be known about it.
package struct ConfigurationIssue: Equatable, Sendable {
  /// What follows from it.
  package enum Severity: Equatable, Sendable {
    /// Weftd does not start until somebody changes the file or the host.
    case mistake
    /// The host lacks something that may still come, as interfaces and addresses do at boot: weftd
    /// starts and waits for it, but a check names it as a mistake.
    case absence
    /// The file is right, and somebody should know this.
    case remark
  }

  /// The file as it was named by whoever asked for it.
  package let file: String
  /// The line counted from one; nil if there is none to show.
  package let line: Int?
  /// The column counted from one, for syntax errors.
  package let column: Int?
  /// The key with its table, like `workers.cores`; empty if the whole file is meant.
  package let key: String
  /// What is wrong.
  package let message: String
  /// What would have been right; empty where only the syntax can tell.
  package let accepted: String
  /// What follows from it.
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

/// Everything that is wrong with a configuration file, in the order of its lines.
package struct ConfigurationErrors: Error, Equatable, Sendable {
  /// At least one.
  package let issues: [ConfigurationIssue]
}

extension ConfigurationErrors: CustomStringConvertible {
  /// A line for each issue.
  package var description: String {
    issues.map(\.description).joined(separator: "\n")
  }
}

/// Issues as they are found.
///
/// Bounded, because a file of a megabyte can hold some hundred thousand mistakes and nobody reads
/// more than the first few.
package struct ConfigurationIssues {
  /// Issues that are kept at most.
  static let countMax = 200

  let file: String
  package private(set) var found: [ConfigurationIssue] = []
  private var omitted = 0

  /// None yet, in a file of this name.
  package init(file: String) {
    self.file = file
  }

  /// Notes that what `key` names is wrong, or what else there is to say of it.
  package mutating func add(
    line: Int?, key: String, _ message: String, accepted: String,
    weight: ConfigurationIssue.Severity = .mistake
  ) {
    guard found.count < Self.countMax else {
      omitted += 1
      return
    }
    found.append(
      ConfigurationIssue(
        file: file, line: line, column: nil, key: key, message: message, accepted: accepted,
        weight: weight))
  }

  /// What keeps weftd from starting, by line, or nil if nothing does; what the host may still get
  /// is part of it unless weftd `waits` for that.
  package func errors(waits: Bool = false) -> ConfigurationErrors? {
    var sorted = sorted.filter { $0.weight == .mistake || $0.weight == .absence && !waits }
    guard !sorted.isEmpty else { return nil }
    if omitted > 0 {
      sorted.append(
        ConfigurationIssue(
          file: file, line: nil, column: nil, key: "",
          message: "\(omitted) more problems are not shown", accepted: ""))
    }
    return ConfigurationErrors(issues: sorted)
  }

  /// What is to be said of a file although weftd starts with it, by line.
  package var remarks: [ConfigurationIssue] { sorted.filter { $0.weight != .mistake } }

  private var sorted: [ConfigurationIssue] {
    found.enumerated().sorted {
      ($0.element.line ?? 0, $0.offset) < ($1.element.line ?? 0, $1.offset)
    }.map(\.element)
  }
}
