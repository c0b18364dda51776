// SPDX-License-Identifier: Apache-2.0

/// One step through a YAML file.
struct YAMLEvent {
  enum Kind {
    /// Of the file, or of a document.
    case beginning
    /// A plain one has neither quotes nor `|` or `>`.
    case scalar(String, isPlain: Bool)
    case alias(String)
    /// Its items follow; flow style is that with brackets.
    case list(isFlow: Bool)
    /// Its keys and values follow, in turns.
    case mapping(isFlow: Bool)
    /// Of a list or a mapping.
    case end
    /// Its place is that of what follows the document.
    case documentEnd
    case streamEnd
  }

  var kind: Kind
  let place: YAMLPosition
  var anchor: String?
  var tag: String?
}

/// Why a text is no YAML, in libyaml's words.
struct YAMLSyntaxError: Error {
  let problem: String
  let place: YAMLPosition
  /// What was being read, like `while parsing a flow mapping`; may be empty.
  let context: String
  /// Where that begins.
  let contextPlace: YAMLPosition

  /// Whether a bracket or a comma follows the colon of a key in flow style, as in `{ports:[]}`.
  var isTightColon: Bool { problem == "found unexpected ':'" }

  /// The mistakes that people make most in words of ours, all others in libyaml's.
  var explained: YAMLError {
    let line: Int = contextPlace.line
    switch (context, problem) {
    case ("while scanning a quoted scalar", _):
      return YAMLError(contextPlace, "the quote is not closed", "the same quote at its end")
    case ("while parsing a quoted scalar", _):
      return YAMLError(
        place, "unknown escape sequence", "two backslashes, or single quotes")
    case ("while parsing a flow sequence", _):
      return YAMLError(place, "the [ of line \(line) is not closed", "a comma or ]")
    case ("while parsing a flow mapping", _):
      return YAMLError(place, "the { of line \(line) is not closed", "a comma or }")
    case ("while scanning a simple key", _):
      return YAMLError(contextPlace, "this is not a key", "a colon and a space after a key")
    case ("while parsing a block mapping", _), ("while parsing a block collection", _),
      (_, "did not find expected <document start>"):
      return YAMLError(
        place, "this line is not indented like those before it, or something follows a value",
        "keys of one mapping the same indentation, and each of them one value")
    case (_, "mapping values are not allowed in this context"),
      (_, "block sequence entries are not allowed in this context"):
      return YAMLError(
        place, "a list or a key follows a value, in its line or indented below it",
        "it a line of its own and less indentation, or each key a colon and a space")
    default:
      return YAMLError(place, context.isEmpty ? problem : "\(problem) \(context)", "valid YAML")
    }
  }
}
