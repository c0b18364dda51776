// SPDX-License-Identifier: Apache-2.0

import Testing

/// A lint violation and how to fix it.
struct Finding: Equatable, CustomStringConvertible {
  let path: String
  let line: Int
  let advice: String

  var description: String { "\(path):\(line): \(advice)" }
}

/// Returns the violations in one file.
typealias Rule = @Sendable (RepositoryFile) -> [Finding]

/// Records an issue for each violation of the rule.
func expectTidy(
  _ files: [RepositoryFile], _ rule: Rule, sourceLocation: SourceLocation = #_sourceLocation
) {
  // A rule that sees no file would always pass.
  #expect(!files.isEmpty, "there is nothing to check", sourceLocation: sourceLocation)
  expectNone(files.flatMap(rule), sourceLocation: sourceLocation)
}

func expectNone(_ findings: [Finding], sourceLocation: SourceLocation = #_sourceLocation) {
  for finding in findings {
    Issue.record("\(finding)", sourceLocation: sourceLocation)
  }
}
