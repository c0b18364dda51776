// SPDX-License-Identifier: Apache-2.0

extension API {
  package static let planReload = APIRequest<Void, ReloadReport>(
    .get, "/reload", input: .empty, output: .json,
    summary: "Compares the daemon with its files, as `weft reload --dry-run --json` does.")

  package static let reload = APIRequest<Void, ReloadReport>(
    .post, "/reload", input: .empty, output: .json,
    summary: "Begins to apply the files, unless the response has `errors`.")

  package static let reloadProgress = APIRequest<Void, ReloadProgress>(
    .get, "/reload/progress", input: .empty, output: .json,
    summary: "Returns what the last reload still waits for, or why its handover failed.")
}

/// The difference between a daemon and its files.
package struct ReloadReport: Codable, Equatable, Sendable {
  package struct Change: Codable, Equatable, Sendable {
    package enum Action: String, Codable, Sendable { case added, changed, removed }

    package let action: Action
    /// A dotted key, a section, or a declaration like `service web`.
    package let subject: String
    /// Which `[[port]]` or `[[vtep]]` is meant.
    package var name: String?
    /// A key's values in TOML's syntax.
    package var from: String?
    package var to: String?
    /// Whether the change needs a new daemon.
    package var handover: Bool = false

    package init(_ action: Action, _ subject: String, name: String? = nil) {
      self.action = action
      self.subject = subject
      self.name = name
    }
  }

  /// The daemon's main file.
  package let file: String
  /// Whether the reload changes the host or, in a dry run, would change it.
  package var changed: Bool = false
  package var changes: [Change] = []
  /// What commands have made. A reload leaves it alone.
  package var drift: [String] = []
  package var warnings: [String] = []
  package var errors: [String] = []

  package init(file: String) { self.file = file }

  package var needsHandover: Bool { changes.contains(where: \.handover) }
}

package struct ReloadProgress: Codable, Equatable, Sendable {
  /// Whether this daemon has started its successor.
  package var replacing: Bool
  /// Why the successor did not take over.
  package var failure: String?
  /// The declarations that are not in effect yet, each with its place and the reason.
  package var pending: [String] = []
  /// Whether one of `pending` has met an error, and does not merely wait.
  package var blocked: Bool?

  package init(replacing: Bool, failure: String?) {
    self.replacing = replacing
    self.failure = failure
  }
}
