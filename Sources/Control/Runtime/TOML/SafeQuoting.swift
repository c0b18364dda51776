// SPDX-License-Identifier: Apache-2.0

/// Truncates and escapes file contents for error messages.
package enum SafeQuoting {
  /// In Unicode scalars.
  package static let lengthMax = 48

  /// Returns `text` escaped, truncated and in double quotes.
  package static func text(_ text: String) -> String { "\"\(plain(text))\"" }

  /// A key, quoted only if TOML would need it.
  package static func key(_ name: String) -> String {
    let isPlain = name.utf8.allSatisfy(isBare) && !name.isEmpty && name.utf8.count <= lengthMax
    return isPlain ? name : text(name)
  }

  /// Whether the byte is allowed in a bare TOML key.
  static func isBare(_ byte: UInt8) -> Bool {
    switch byte {
    case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
      UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "_"), UInt8(ascii: "-"):
      true
    default: false
    }
  }

  /// Truncates `text` and escapes quotes, invisible characters and non-ASCII spaces.
  package static func plain(_ text: String, lengthMax: Int = lengthMax) -> String {
    var result = ""
    for (index, scalar) in text.unicodeScalars.enumerated() {
      guard index < lengthMax else { return result + "…" }
      if isInvisible(scalar) {
        result += scalar.escaped(asASCII: true)
      } else {
        result += scalar == "\"" ? "\\\"" : String(scalar)
      }
    }
    return result
  }

  /// Returns the whole `text` as a string that the parser reads back.
  static func literal(_ text: String) -> String {
    var result: String = "\""
    for scalar in text.unicodeScalars {
      if isInvisible(scalar) {
        let digits = String(0x1_0000_0000 + UInt64(scalar.value), radix: 16)
        result += scalar.value > 0xFFFF ? "\\U\(digits.suffix(8))" : "\\u\(digits.suffix(4))"
      } else {
        result += scalar == "\"" || scalar == "\\" ? "\\\(scalar)" : String(scalar)
      }
    }
    return result + "\""
  }

  /// Returns the whole key as the parser reads it back.
  package static func literal(key: String) -> String {
    key.utf8.allSatisfy(isBare) && !key.isEmpty ? key : literal(key)
  }

  private static func isInvisible(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar.properties.generalCategory {
    case .control, .format, .lineSeparator, .paragraphSeparator, .privateUse, .unassigned: true
    case .spaceSeparator: scalar != " "
    default: false
    }
  }
}
