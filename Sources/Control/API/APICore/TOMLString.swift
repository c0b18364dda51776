// SPDX-License-Identifier: Apache-2.0

/// Formats text for the configuration files that Weft generates.
package enum TOMLString {
  /// Returns a basic string in which all that `TerminalSanitiser` would escape is escaped.
  package static func quoted(_ text: String) -> String {
    let parts: [String] = text.unicodeScalars.map { scalar in
      let plain = String(scalar)
      if plain != "\"", plain != "\\", TerminalSanitiser.line(plain) == plain { return plain }
      let digits = String(0x1_0000_0000 + UInt64(scalar.value), radix: 16)
      return scalar.value > 0xFFFF ? "\\U\(digits.suffix(8))" : "\\u\(digits.suffix(4))"
    }
    return "\"\(parts.joined())\""
  }
}
