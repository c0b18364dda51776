// SPDX-License-Identifier: Apache-2.0

/// The syntax tree of a regular expression.
indirect enum PatternNode {
  enum Assertion {
    case start, end, wordBoundary, noWordBoundary
  }

  case scalar(ScalarSet)
  case assertion(Assertion)
  case sequence([PatternNode])
  case alternatives([PatternNode])
  /// `max` is nil for no limit, and otherwise at least `min`.
  case repetition(PatternNode, min: Int, max: Int?)
}
