// SPDX-License-Identifier: Apache-2.0

/// The result of `weft check`.
package struct FileCheckReport: Codable, Sendable {
  package struct Finding: Codable, Sendable {
    package let file: String
    package let line: Int?
    /// The whole message, with its place.
    package let message: String

    package init(file: String, line: Int?, message: String) {
      self.file = file
      self.line = line
      self.message = message
    }
  }

  /// The files that were read.
  package var files: [String] = []
  package var errors: [Finding] = []
  package var warnings: [Finding] = []

  package init() {}
}
