// SPDX-License-Identifier: Apache-2.0

/// A libyaml parser event.
struct YAMLEvent {
  enum Kind {
    /// The start of the stream or of a document.
    case beginning
    /// A plain scalar has no quotes and no `|` or `>` indicator.
    case scalar(String, isPlain: Bool)
    case alias(String)
    /// The start of a sequence. Flow style uses brackets.
    case list(isFlow: Bool)
    /// The start of a mapping, followed by alternating keys and values.
    case mapping(isFlow: Bool)
    /// The end of a sequence or mapping.
    case end
    /// Positioned at the first token after the document.
    case documentEnd
    case streamEnd
  }

  var kind: Kind
  let position: YAMLPosition
  var anchor: String?
  var tag: String?
}

/// A syntax error reported by libyaml.
struct YAMLSyntaxError: Error {
  let problem: String
  let position: YAMLPosition
  /// The construct being parsed, such as `while parsing a flow mapping`; may be empty.
  let context: String
  /// The start of the construct named by `context`.
  let contextPlace: YAMLPosition

  /// Whether a bracket or a comma follows the colon of a key in flow style, as in `{ports:[]}`.
  var isTightColon: Bool { problem == "found unexpected ':'" }

  /// The error for users, with common libyaml messages reworded.
  var explained: YAMLError {
    let line: Int = contextPlace.line
    switch (context, problem) {
    case ("while scanning a quoted scalar", _):
      return YAMLError(contextPlace, "the quote is not closed", "the same quote at its end")
    case ("while parsing a quoted scalar", _):
      return YAMLError(
        position, "unknown escape sequence", "two backslashes, or single quotes")
    case ("while parsing a flow sequence", _):
      return YAMLError(position, "the [ of line \(line) is not closed", "a comma or ]")
    case ("while parsing a flow mapping", _):
      return YAMLError(position, "the { of line \(line) is not closed", "a comma or }")
    case ("while scanning a simple key", _):
      return YAMLError(contextPlace, "this is not a key", "a colon and a space after a key")
    case ("while parsing a block mapping", _), ("while parsing a block collection", _),
      (_, "did not find expected <document start>"):
      return YAMLError(
        position, "this line is not indented like those before it, or something follows a value",
        "keys of one mapping the same indentation, and each of them one value")
    case (_, "mapping values are not allowed in this context"),
      (_, "block sequence entries are not allowed in this context"):
      return YAMLError(
        position, "a list or a key follows a value, in its line or indented below it",
        "it a line of its own and less indentation, or each key a colon and a space")
    default:
      return YAMLError(position, context.isEmpty ? problem : "\(problem) \(context)", "valid YAML")
    }
  }
}
