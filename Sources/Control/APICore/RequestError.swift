// SPDX-License-Identifier: Apache-2.0

/// A request that names something unacceptable; the user can correct it from the text alone.
package struct RequestError: Error, Equatable, Sendable, CustomStringConvertible {
  /// What is wrong, as one sentence without a full stop.
  package let message: String
  /// The JSON key at fault, with an index where it is a list: `addresses[1]`; nil if it is the
  /// request as a whole.
  package let field: String?
  /// What would have been right.
  package let accepted: String

  /// Describes one mistake.
  package init(_ message: String, field: String? = nil, accepted: String) {
    self.message = message
    self.field = field
    self.accepted = accepted
  }

  /// The mistake and the way out, in one sentence.
  package var description: String { "\(message): give \(accepted)" }
}

/// The body of every answer of the HTTP API that is not a success.
package struct ErrorReport: Error, Codable, Sendable, Equatable {
  /// What went wrong, as one sentence without a full stop.
  package var error: String
  /// The JSON key at fault, with an index where it is a list; nil if it is not about one key.
  package var field: String?
  /// What would have been right; nil if there is nothing the client could have given.
  package var accepted: String?

  /// Describes one error.
  package init(error: String, field: String? = nil, accepted: String? = nil) {
    self.error = error
    self.field = field
    self.accepted = accepted
  }
}
