// SPDX-License-Identifier: Apache-2.0

import HostAPI
import Inet
import TOML

/// As much of a value's syntax as a JSON Schema states.
indirect enum ValueShape: Sendable {
  case any, text, boolean, percentage, tableOfTexts
  case choice([String])
  case integer(ClosedRange<Int>)
  case list(of: ValueShape, countMax: Int)
  case either([ValueShape])
}

/// The syntax and limits of a key's value.
struct SettingValueSyntax<Value: Sendable>: Sendable {
  /// The type's name in the reference.
  let name: String
  /// The valid values in words, for the reference and for error messages.
  let accepted: String
  var shape: ValueShape = .any
  let parse: @Sendable (TOMLNode) -> SettingParseResult<Value>
  /// Formats a default for the reference.
  var format: @Sendable (Value) -> String = { "\($0)" }

  var optional: SettingValueSyntax<Value?> {
    SettingValueSyntax<Value?>(name: name, accepted: accepted, shape: shape) {
      parse($0).map { .some($0) }
    }
  }

  /// Adds a rule, which returns an error message or nil.
  func checking(accepted: String? = nil, _ rule: @escaping @Sendable (Value) -> String?) -> Self {
    Self(
      name: name, accepted: accepted ?? self.accepted, shape: shape,
      parse: { node in
        let reading: SettingParseResult<Value> = parse(node)
        return reading.value.flatMap(rule).map { .bad($0) } ?? reading
      }, format: format)
  }

  /// A string. The error messages of `parse` are prefixed with the quoted string.
  static func text(
    _ accepted: String, parse: @escaping @Sendable (String) -> SettingParseResult<Value>
  ) -> Self {
    Self(
      name: "text", accepted: accepted, shape: .text,
      parse: { node in
        guard case .text(let text) = node.content else {
          return .bad("\(node.kind), not a quoted string")
        }
        let reading: SettingParseResult<Value> = parse(text)
        return reading.diagnostics.first.map { .bad("\(node.shown) \($0.message)") } ?? reading
      }, format: { SafeQuoting.text("\($0)") })
  }

  /// A list of distinct strings.
  static func list<Element: Hashable & Sendable>(
    _ accepted: String, atMost limit: Int = .max,
    parse: @escaping @Sendable (String) -> SettingParseResult<Element>
  ) -> Self where Value == [Element] {
    let element: SettingValueSyntax<Element> = .text(accepted, parse: parse)
    return Self(
      name: "list of texts", accepted: accepted, shape: .list(of: .text, countMax: limit),
      parse: { node in
        guard case .array(let nodes) = node.content else { return .bad("\(node.kind), not a list") }
        var reading: SettingParseResult<[Element]> = element.parseDistinct(nodes)
        if nodes.count > limit {
          reading.diagnostics.append(ValueProblem(message: "the list has \(nodes.count)"))
        }
        return reading
      }, format: { $0.isEmpty ? "none" : "\($0)" })
  }

  /// A string or a list of distinct strings.
  static func oneOrMore<Element: Hashable & Sendable>(
    _ accepted: String, atMost limit: Int,
    parse: @escaping @Sendable (String) -> SettingParseResult<Element>
  ) -> Self where Value == [Element] {
    let one: SettingValueSyntax<Element> = .text(accepted, parse: parse)
    let list: Self = .list(accepted, atMost: limit, parse: parse)
    return Self(
      name: "text or list", accepted: "\(accepted), or a list of up to \(limit)",
      shape: .either([one.shape, list.shape])
    ) {
      if case .array = $0.content { list.parse($0) } else { one.parse($0).map { [$0] } }
    }
  }
}

extension SettingValueSyntax where Value: Hashable {
  static func choice(of words: [(String, Value)]) -> Self {
    Self(
      name: "text", accepted: listed(words.map { SafeQuoting.text($0.0) }, "or"),
      shape: .choice(words.map(\.0)),
      parse: { node in
        guard case .text(let text) = node.content else {
          return .bad("\(node.kind), not a quoted string")
        }
        if let word = words.first(where: { $0.0 == text }) { return .good(word.1) }
        let nearest = nearestWord(to: text, among: words.map(\.0))
        let hint = nearest.map { "; did you mean \(SafeQuoting.text($0))?" } ?? ""
        return .bad("\(SafeQuoting.text(text)) is not an accepted value\(hint)")
      }, format: { value in SafeQuoting.text(words.first { $0.1 == value }?.0 ?? "\(value)") })
  }

  /// A case of an enum, by its raw value or an alias.
  static func choice(aliases: [(String, Value)] = []) -> Self
  where Value: CaseIterable & RawRepresentable, Value.RawValue == String {
    choice(of: Value.allCases.map { ($0.rawValue, $0) } + aliases)
  }

  /// Parses the elements of a list and reports duplicates, with `prefix` before each.
  func parseDistinct(_ nodes: [TOMLNode], prefix: String = "") -> SettingParseResult<[Value]> {
    var result = SettingParseResult<[Value]>(value: [])
    var seen: Set<Value> = []
    for node in nodes {
      let one: SettingParseResult<Value> = parse(node)
      result.diagnostics += one.diagnostics.map {
        ValueProblem(line: node.line, message: $0.message)
      }
      guard let element = one.value else { continue }
      if seen.insert(element).inserted {
        result.value?.append(element)
      } else {
        result.diagnostics.append(
          ValueProblem(line: node.line, message: "\(prefix)\(node.shown) is listed twice"))
      }
    }
    return result
  }
}

extension SettingValueSyntax where Value: FixedWidthInteger {
  static func integer(_ range: ClosedRange<Int>, unit: String? = nil) -> Self {
    let counted: String = unit.map { " of \($0)" } ?? ""
    return Self(
      name: "number",
      accepted: "a whole number\(counted) from \(range.lowerBound) to \(range.upperBound)",
      shape: .integer(range)
    ) { readNumber($0, in: range).map { Value(truncatingIfNeeded: $0) } }
  }
}

extension SettingValueSyntax<Int> {
  static func powerOfTwo(_ range: ClosedRange<Int>) -> Self {
    let accepted: String = "a power of two from \(range.lowerBound) to \(range.upperBound)"
    return integer(range).checking(accepted: accepted) { number in
      guard number.nonzeroBitCount != 1 else { return nil }
      let below: Int = 1 << (Int.bitWidth - 1 - number.leadingZeroBitCount)
      return "\(number) is not a power of two; the nearest are \(below) and \(below * 2)"
    }
  }
}

extension SettingValueSyntax<[Int]> {
  static func distinctNumbers(_ noun: String, in range: ClosedRange<Int>, countMax: Int) -> Self {
    Self(
      name: "list of numbers",
      accepted: "a list like [0] or [2, 3] of 1 to \(countMax) different \(noun) numbers from "
        + "\(range.lowerBound) to \(range.upperBound)",
      shape: .list(of: .integer(range), countMax: countMax)
    ) { node in
      guard case .array(let elements) = node.content else {
        return .bad("\(node.kind), not a list")
      }
      guard !elements.isEmpty else {
        return .bad("the list is empty; name at least one \(noun) or leave the key out")
      }
      guard elements.count <= countMax else {
        return .bad("\(elements.count) \(noun)s are more than \(countMax)")
      }
      return SettingValueSyntax<Int>.integer(range).parseDistinct(elements, prefix: "\(noun) ")
    }
  }
}

extension SettingValueSyntax<Bool> {
  static let flag: Self = SettingValueSyntax(
    name: "truth value", accepted: "true or false", shape: .boolean
  ) { node in
    switch node.content {
    case .boolean(let flag): .good(flag)
    case .text(let text) where Bool(text) != nil:
      .bad("\(node.kind), not a boolean; write it without quotes")
    default: .bad("\(node.kind), not a boolean")
    }
  }
}

extension SettingValueSyntax<String> {
  static let filePath: Self = .text("the absolute path of a file") { parsePath($0) }

  /// `sun_path` has 108 bytes, and weftd derives longer names from some of these paths.
  static let socketPath: Self = .text("an absolute path of at most 90 bytes") {
    parsePath($0, lengthMax: 90)
  }

  static func interfaceName(_ accepted: String) -> Self {
    .text(accepted) { name in interfaceProblem(name).map { .bad($0) } ?? .good(name) }
  }

  static func memifSocket(_ accepted: String, hasNamespace: Bool) -> Self {
    .text(accepted) { name in
      MemifName.problem(of: name, hasNamespace: hasNamespace).map { .bad($0) } ?? .good(name)
    }
  }
}

extension SettingValueSyntax<UnderlayAddress> {
  static func ipAddress(
    _ accepted: String, rule: @escaping @Sendable (UnderlayAddress) -> String?
  ) -> Self {
    text(accepted) { .parsed(UnderlayAddress($0), or: "is not an IP address") }.checking(rule)
  }
}

extension SettingValueSyntax<MACAddress> {
  static let unicastMAC: Self = .text("a unicast MAC address like \"02:00:00:00:00:0a\"") { text in
    guard let mac = MACAddress(text) else { return .bad("is not a MAC address") }
    return mac.isStation ? .good(mac) : .bad("is not a unicast MAC address")
  }
}

extension SettingValueSyntax<DPDKDevice> {
  static let device: Self = .text(DPDKDevice.accepted, parse: parseDevice)
}

extension SettingValueSyntax<[DPDKDevice]> {
  static func devices(atMost limit: Int) -> Self {
    let any: Self = .oneOrMore(DPDKDevice.accepted, atMost: limit, parse: parseDevice)
    return Self(name: any.name, accepted: any.accepted, shape: any.shape) { node in
      if case .array(let nodes) = node.content, nodes.isEmpty { return .bad("the list is empty") }
      return any.parse(node)
    }
  }
}

private func parseDevice(_ text: String) -> SettingParseResult<DPDKDevice> {
  do { return .good(try DPDKDevice(text)) } catch { return .bad(error.problem) }
}

/// An error in a value; `line` is set if the error is in one element of a list.
struct ValueProblem: Sendable {
  /// The line of the faulty list element; nil if the error concerns the whole value.
  var line: Int?
  let message: String
}

/// The result of parsing a value. A list can have both usable elements and errors.
struct SettingParseResult<Value: Sendable>: Sendable {
  var value: Value?
  var diagnostics: [ValueProblem] = []

  static func good(_ value: Value) -> Self { Self(value: value) }

  static func bad(_ message: String) -> Self { Self(diagnostics: [ValueProblem(message: message)]) }

  static func parsed(_ value: Value?, or message: String) -> Self {
    value.map(good) ?? bad(message)
  }

  func map<Other>(_ transform: (Value) -> Other) -> SettingParseResult<Other> {
    SettingParseResult<Other>(value: value.map(transform), diagnostics: diagnostics)
  }
}

func parsePath(_ path: String, lengthMax: Int = 1024) -> SettingParseResult<String> {
  if !path.hasPrefix("/") { return .bad("is not an absolute path") }
  if path.utf8.count > lengthMax { return .bad("is \(path.utf8.count) bytes long") }
  if path.hasSuffix("/") { return .bad("names a directory") }
  let isPlain = path.unicodeScalars.allSatisfy { $0.value >= 32 && $0.value != 127 }
  return isPlain ? .good(path) : .bad("contains a control character")
}

private func readNumber(
  _ node: TOMLNode, in range: ClosedRange<Int>
) -> SettingParseResult<Int> {
  switch node.content {
  case .integer(let number) where range.contains(number): return .good(number)
  case .integer(let number) where number < range.lowerBound: return .bad("\(number) is too small")
  case .integer(let number): return .bad("\(number) is too large")
  case .text(let text):
    let digits = text.prefix { $0.isASCII && $0.isNumber }
    guard !digits.isEmpty, digits.count <= 10 else { return .bad("\(node.kind), not a number") }
    let without = digits.count == text.count ? "without quotes" : "without quotes and unit"
    return .bad("\(node.kind), not a number; write the number alone, \(without)")
  case .decimal: return .bad("\(node.kind), not an integer")
  default: return .bad("\(node.kind), not a number")
  }
}

/// Checks an interface name against the kernel's rules and returns an error message if it is
/// invalid.
private func interfaceProblem(_ name: String) -> String? {
  if name.isEmpty { return "is empty" }
  if name.utf8.count > 127 { return "is \(name.utf8.count) bytes long" }
  if [".", "..", "all", "default"].contains(name) || name.contains("%") {
    return "is not a name the kernel allows"
  }
  // The kernel allows these characters, but they are almost certainly paste errors.
  if let found = name.unicodeScalars.lazy.compactMap(ConfusableCharacter.init).first {
    return "contains the character \(found.name)"
  }
  let isPlain = name.utf8.allSatisfy { byte in
    byte > UInt8(ascii: " ") && byte != 127 && byte != UInt8(ascii: "/")
      && byte != UInt8(ascii: ":")
  }
  return isPlain ? nil : "contains a space, a control character, a slash or a colon"
}

extension TOMLNode {
  fileprivate var shown: String {
    switch content {
    case .text(let text): SafeQuoting.text(text)
    case .integer(let number): "\(number)"
    default: kind
    }
  }
}
