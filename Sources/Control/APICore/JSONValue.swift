// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// Any JSON (RFC 8259), to change a part of somebody else's file and keep the rest.
package enum JSONValue: Codable, Hashable, Sendable {
  /// `null`, and what is not there.
  case null
  /// `true` or `false`.
  case flag(Bool)
  /// A whole number; limits of containers go up to 2⁶⁴ − 1 and must stay exact.
  case integer(Int128)
  /// Any other number.
  case fraction(Double)
  /// A string.
  case text(String)
  /// An array.
  case list([JSONValue])
  /// An object; its keys are written in their alphabetical order.
  case object([String: JSONValue])

  /// Bytes of the longest file that is read.
  package static let fileLengthMax: Int = 16 << 20

  /// Reads a file with an object; one that is not there, or empty, has no members.
  package init(file path: String) throws(RequestError) {
    let real = URL(filePath: path).resolvingSymlinksInPath().path
    guard let facts = try? FileManager.default.attributesOfItem(atPath: real) else {
      self = .object([:])
      return
    }
    guard facts[.type] as? FileAttributeType == .typeRegular,
      Int("\(facts[.size] ?? 0)") ?? 0 <= Self.fileLengthMax,
      let data = FileManager.default.contents(atPath: real)
    else {
      throw RequestError("\(path) cannot be read", accepted: "a regular file of up to 16 MiB")
    }
    guard !data.allSatisfy({ $0 <= UInt8(ascii: " ") }) else {
      self = .object([:])
      return
    }
    guard let value = try? JSONCoding.decode(Self.self, from: data), case .object = value else {
      let pasted = String(decoding: data, as: UTF8.self).contains { "\u{A0}“”".contains($0) }
      throw RequestError(
        "\(path) is not valid JSON"
          + (pasted ? ", and has no-break spaces or typographic quotes" : ""),
        accepted: "one object, without comments")
    }
    self = value
  }

  /// A member of an object; setting one makes an object of anything else, and null removes it.
  package subscript(key: String) -> JSONValue {
    get { if case .object(let members) = self { members[key] ?? .null } else { .null } }
    set {
      var members: [String: JSONValue] =
        if case .object(let members) = self { members } else { [:] }
      members[key] = newValue == .null ? nil : newValue
      self = .object(members)
    }
  }

  /// The elements of an array; none for anything else.
  package var elements: [JSONValue] { if case .list(let elements) = self { elements } else { [] } }

  /// The string that it is; nil for anything else.
  package var string: String? { if case .text(let text) = self { text } else { nil } }

  /// Decodes whatever there is.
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

  /// Encodes the same.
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
