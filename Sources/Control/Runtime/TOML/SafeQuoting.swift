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
      switch scalar.properties.generalCategory {
      case .control, .format, .lineSeparator, .paragraphSeparator, .privateUse, .unassigned:
        result += scalar.escaped(asASCII: true)
      case .spaceSeparator where scalar != " ": result += scalar.escaped(asASCII: true)
      default:
        result += scalar == "\"" ? "\\\"" : String(scalar)
      }
    }
    return result
  }
}
