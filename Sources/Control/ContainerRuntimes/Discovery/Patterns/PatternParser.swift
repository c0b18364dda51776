// SPDX-License-Identifier: Apache-2.0

/// Parses the RE2 syntax of Docker's filters.
///
/// Names have one line, and only the fact of a match counts. Captures, lazy repetition and the
/// flags `m`, `s` and `U` are therefore accepted without effect.
struct PatternParser {
  enum Failure: Error {
    case invalid
    /// Docker would accept the expression. The text says what to do.
    case unsupported(String)
  }

  private typealias Counts = (min: Int, max: Int?)

  /// Bounds the recursion of the parser and of the compiler.
  private static let depthMax: Int = 16
  /// RE2's limit.
  private static let repetitionCountMax: Int = 1000
  private static let assertions: [(String, PatternNode.Assertion)] = [
    ("^", .start), ("\\A", .start), ("$", .end), ("\\z", .end), ("\\b", .wordBoundary),
    ("\\B", .noWordBoundary),
  ]
  private static let controls: [Unicode.Scalar: UInt32] = [
    "a": 7, "t": 9, "n": 10, "v": 11, "f": 12, "r": 13,
  ]

  private var rest: ArraySlice<Unicode.Scalar>
  private var ignoresCase: Bool = false

  private init(_ text: String) { rest = ArraySlice(text.unicodeScalars) }

  static func parse(_ text: String) throws(Failure) -> PatternNode {
    var parser = PatternParser(text)
    let node: PatternNode = try parser.alternatives(depth: 0)
    guard parser.rest.isEmpty else { throw .invalid }
    return node
  }

  private mutating func alternatives(depth: Int) throws(Failure) -> PatternNode {
    guard depth <= Self.depthMax else { throw .unsupported("nest at most \(Self.depthMax) groups") }
    var branches: [PatternNode] = []
    repeat {
      var items: [PatternNode] = []
      while let next: Unicode.Scalar = rest.first, next != "|", next != ")" {
        guard try counts() == nil else { throw .invalid }
        var found: [PatternNode] = try atoms(depth: depth)
        if let times: Counts = try counts() {
          guard let last: PatternNode = found.popLast() else { throw .invalid }
          found.append(.repetition(last, min: times.min, max: times.max))
          _ = skip("?")
        }
        items += found
      }
      branches.append(.sequence(items))
    } while skip("|")
    return .alternatives(branches)
  }

  /// Reads a repetition operator. A brace that begins none is an ordinary character.
  private mutating func counts() throws(Failure) -> Counts? {
    if skip("*") { return (0, nil) }
    if skip("+") { return (1, nil) }
    if skip("?") { return (0, 1) }
    var ahead: PatternParser = self
    guard ahead.skip("{"), let least: Int = ahead.number() else { return nil }
    let most: Int? = ahead.skip(",") ? ahead.number() : least
    guard ahead.skip("}") else { return nil }
    let highest: Int = most ?? least
    guard least <= highest, highest <= Self.repetitionCountMax else { throw .invalid }
    self = ahead
    return (least, most)
  }

  private mutating func number() -> Int? {
    if skip("0") { return 0 }
    let digits: String = take { $0 >= "0" && $0 <= "9" }
    return digits.isEmpty ? nil : Int(digits) ?? Int.max
  }

  /// Returns one node, except for flags and for quoted text.
  private mutating func atoms(depth: Int) throws(Failure) -> [PatternNode] {
    if skip("(") { return try group(depth: depth + 1) }
    if skip("[") { return [.scalar(try bracketedClass())] }
    if skip(".") { return [.scalar(.any)] }
    for (text, assertion) in Self.assertions where skip(text) { return [.assertion(assertion)] }
    if skip("\\Q") {
      var quoted: [PatternNode] = []
      while !skip("\\E"), let next: Unicode.Scalar = rest.popFirst() {
        quoted.append(literal(next.value))
      }
      return quoted
    }
    if let set: ScalarSet = try escapedClass() { return [.scalar(set)] }
    let value: UInt32 = try scalar()
    return [literal(value)]
  }

  private mutating func group(depth: Int) throws(Failure) -> [PatternNode] {
    let outerIgnoresCase: Bool = ignoresCase
    if skip("?P<") || skip("?<") {
      let name: String = take { ScalarSet.word.contains($0.value) }
      guard !name.isEmpty, skip(">") else { throw .invalid }
    } else if skip("?") {
      if flags().contains("i") { ignoresCase = true }
      if skip("-") {
        let cleared: String = flags()
        guard !cleared.isEmpty else { throw .invalid }
        if cleared.contains("i") { ignoresCase = false }
      }
      if skip(")") { return [] }
      guard skip(":") else { throw .invalid }
    }
    let node: PatternNode = try alternatives(depth: depth)
    guard skip(")") else { throw .invalid }
    ignoresCase = outerIgnoresCase
    return [node]
  }

  private mutating func flags() -> String { take { "imsU".unicodeScalars.contains($0) } }

  // MARK: Characters and classes

  private mutating func bracketedClass() throws(Failure) -> ScalarSet {
    let isNegated: Bool = skip("^")
    var set = ScalarSet(ranges: [])
    repeat { set.ranges += try classItem().ranges } while !skip("]")
    return finished(set, isNegated: isNegated)
  }

  private mutating func classItem() throws(Failure) -> ScalarSet {
    if let set: ScalarSet = try posixClass() { return set }
    if let set: ScalarSet = try escapedClass() { return set }
    let first: UInt32 = try scalar()
    var last: UInt32 = first
    if !rest.starts(with: "-]".unicodeScalars), skip("-") { last = try scalar() }
    guard first <= last else { throw .invalid }
    return ScalarSet(ranges: [first...last])
  }

  private mutating func posixClass() throws(Failure) -> ScalarSet? {
    var ahead: PatternParser = self
    guard ahead.skip("[:") else { return nil }
    let isNegated: Bool = ahead.skip("^")
    let name: String = ahead.take { $0 != ":" }
    guard ahead.skip(":]") else { return nil }
    guard let set = ScalarSet(posixName: name) else { throw .invalid }
    self = ahead
    return finished(set, isNegated: isNegated)
  }

  private mutating func escapedClass() throws(Failure) -> ScalarSet? {
    if skip("\\p") || skip("\\P") { throw .unsupported("replace \\p by a class like [[:alpha:]]") }
    for (escape, name) in [("\\d", "digit"), ("\\s", "space"), ("\\w", "word")] {
      if skip(escape) { return ScalarSet(posixName: name) }
      if skip(escape.uppercased()) { return ScalarSet(posixName: name)?.inverted }
    }
    return nil
  }

  /// Reads one character, which may be escaped.
  private mutating func scalar() throws(Failure) -> UInt32 {
    if skip("\\x") { return try hexadecimalScalar() }
    let isEscaped: Bool = skip("\\")
    let octal: String = take(atMost: isEscaped ? 3 : 0) { $0 >= "0" && $0 <= "7" }
    if let value = UInt32(octal, radix: 8) {
      // A single digit would be a backreference, which RE2 lacks.
      guard value == 0 || octal.count > 1 else { throw .invalid }
      return value
    }
    guard let next: Unicode.Scalar = rest.popFirst() else { throw .invalid }
    let isPunctuation: Bool = next == "_" || next.isASCII && !ScalarSet.word.contains(next.value)
    if !isEscaped || isPunctuation { return next.value }
    guard let control: UInt32 = Self.controls[next] else { throw .invalid }
    return control
  }

  private mutating func hexadecimalScalar() throws(Failure) -> UInt32 {
    let isBraced: Bool = skip("{")
    let digits: String = take(atMost: isBraced ? Int.max : 2) { $0.properties.isASCIIHexDigit }
    let isComplete: Bool = isBraced ? skip("}") : digits.count == 2
    guard isComplete, let value = UInt32(digits, radix: 16), value <= 0x10_FFFF else {
      throw .invalid
    }
    return value
  }

  private func literal(_ value: UInt32) -> PatternNode {
    .scalar(finished(ScalarSet(ranges: [value...value]), isNegated: false))
  }

  private func finished(_ set: ScalarSet, isNegated: Bool) -> ScalarSet {
    let folded: ScalarSet = ignoresCase ? set.caseFolded : set
    return isNegated ? folded.inverted : folded
  }

  // MARK: Input

  private mutating func skip(_ text: String) -> Bool {
    guard rest.starts(with: text.unicodeScalars) else { return false }
    rest = rest.dropFirst(text.unicodeScalars.count)
    return true
  }

  private mutating func take(
    atMost count: Int = .max, while isWanted: (Unicode.Scalar) -> Bool
  ) -> String {
    let taken: ArraySlice<Unicode.Scalar> = rest.prefix(min(count, rest.count))
      .prefix(while: isWanted)
    rest = rest.dropFirst(taken.count)
    return String(String.UnicodeScalarView(taken))
  }
}
