// SPDX-License-Identifier: Apache-2.0

/// A fault that `weft status` shows. Programs decide by the code, never by the message.
package struct Problem: Hashable, Sendable, Codable, Comparable, CustomStringConvertible {
  package let code: ProblemCode
  /// What failed and what to do.
  package let message: String

  package init(_ code: ProblemCode, _ message: String) {
    self.code = code
    self.message = message
  }

  package var description: String { message }

  package static func < (left: Problem, right: Problem) -> Bool {
    (left.message, left.code.rawValue) < (right.message, right.code.rawValue)
  }

  /// Returns a problem for each message that is not nil, in order.
  package static func present(_ messages: KeyValuePairs<ProblemCode, String?>) -> [Problem] {
    messages.compactMap { pair -> Problem? in pair.value.map { Problem(pair.key, $0) } }
  }
}

extension Sequence where Element == String {
  package func coded(_ code: ProblemCode) -> [Problem] { map { Problem(code, $0) } }
}

/// A report that lists its problems twice: as messages for released clients, and with codes.
package protocol ProblemReporting {
  var problems: [String] { get set }
  /// Nil from daemons before 0.6.0.
  var problemDetails: [Problem]? { get set }
}

extension ProblemReporting {
  /// The problems, whichever version has sent the report.
  package var codedProblems: [Problem] {
    problemDetails ?? problems.map { Problem(ReleasedMessages.code(ofProblem: $0), $0) }
  }

  package mutating func add(_ found: [Problem]) {
    problemDetails = codedProblems + found
    problems += found.map(\.message)
  }
}
