// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// An untyped JSON value (RFC 8259), used to edit a document while preserving unknown fields.
package enum JSONValue: Codable, Hashable, Sendable {
  /// Also represents a missing member.
  case null
  case flag(Bool)
  /// 128 bits wide because container resource limits reach 2⁶⁴ − 1 and must stay exact.
  case integer(Int128)
  case fraction(Double)
  case text(String)
  case list([JSONValue])
  /// Keys are written in alphabetical order.
  case object([String: JSONValue])

  /// In bytes.
  package static let fileLengthMax: Int = 16 << 20

  /// Reads a JSON object from a file. A missing or blank file yields an empty object.
  package init(file path: String) throws(RequestValidationError) {
    let real = URL(filePath: path).resolvingSymlinksInPath().path
    guard let facts = try? FileManager.default.attributesOfItem(atPath: real) else {
      self = .object([:])
      return
    }
    guard facts[.type] as? FileAttributeType == .typeRegular,
      Int("\(facts[.size] ?? 0)") ?? 0 <= Self.fileLengthMax,
      let data = FileManager.default.contents(atPath: real)
    else {
      throw RequestValidationError(
        "\(path) cannot be read", accepted: "a regular file of up to 16 MiB")
    }
    guard !data.allSatisfy({ $0 <= UInt8(ascii: " ") }) else {
      self = .object([:])
      return
    }
    guard let value = try? JSONCoding.decode(Self.self, from: data), case .object = value else {
      let pasted = String(decoding: data, as: UTF8.self).contains { "\u{A0}“”".contains($0) }
      throw RequestValidationError(
        "\(path) is not valid JSON"
          + (pasted ? ", and has no-break spaces or typographic quotes" : ""),
        accepted: "one object, without comments")
    }
    self = value
  }

  /// Accesses an object member. Assigning replaces a non-object with an object; `.null` removes the
  /// member.
  package subscript(key: String) -> JSONValue {
    get { if case .object(let members) = self { members[key] ?? .null } else { .null } }
    set {
      var members: [String: JSONValue] =
        if case .object(let members) = self { members } else { [:] }
      members[key] = newValue == .null ? nil : newValue
      self = .object(members)
    }
  }

  package var elements: [JSONValue] { if case .list(let elements) = self { elements } else { [] } }

  package var string: String? { if case .text(let text) = self { text } else { nil } }

  package init(from decoder: any Decoder) throws {
    let one = try decoder.singleValueContainer()
    if one.decodeNil() {
      self = .null
    } else if let text = try? one.decode(String.self) {
      self = .text(text)
    } else if let members = try? one.decode([String: JSONValue].self) {
      self = .object(members)
    } else if let elements = try? one.decode([JSONValue].self) {
      self = .list(elements)
    } else if let flag = try? one.decode(Bool.self) {
      self = .flag(flag)
    } else if let number = try? one.decode(Int128.self) {
      self = .integer(number)
    } else {
      self = .fraction(try one.decode(Double.self))
    }
  }

  package func encode(to encoder: any Encoder) throws {
    var one = encoder.singleValueContainer()
    switch self {
    case .null: try one.encodeNil()
    case .flag(let flag): try one.encode(flag)
    case .integer(let number): try one.encode(number)
    case .fraction(let number): try one.encode(number)
    case .text(let text): try one.encode(text)
    case .list(let elements): try one.encode(elements)
    case .object(let members): try one.encode(members)
    }
  }
}
