// SPDX-License-Identifier: Apache-2.0

/// A validation error in an API request, with enough detail for the user to correct it.
package struct RequestValidationError: Error, Equatable, Sendable, CustomStringConvertible {
  /// One sentence without a full stop.
  package let message: String
  /// The invalid JSON key, like `addresses[1]`; nil if the error concerns the whole request.
  package let field: String?
  /// A description of the valid values.
  package let accepted: String

  package init(_ message: String, field: String? = nil, accepted: String) {
    self.message = message
    self.field = field
    self.accepted = accepted
  }

  package var description: String { "\(message): give \(accepted)" }
}

/// The JSON body of an API error response.
package struct ErrorReport: Error, Codable, Sendable, Equatable {
  /// One sentence without a full stop.
  package var error: String
  /// Nil from daemons before 0.6.0, and for an error in plain text.
  package var code: RefusalCode?
  /// The invalid JSON key, like `addresses[1]`, if any.
  package var field: String?
  /// A description of the valid values; nil if different input would not help.
  package var accepted: String?

  package init(
    error: String, code: RefusalCode? = nil, field: String? = nil, accepted: String? = nil
  ) {
    self.error = error
    self.code = code
    self.field = field
    self.accepted = accepted
  }
}
