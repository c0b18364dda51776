// SPDX-License-Identifier: Apache-2.0

/// Escapes untrusted text for a terminal or log.
///
/// Control, bidirectional, line-separator and invisible characters become escapes like `\u001B`.
/// These are valid JSON escapes, so sanitised JSON decodes to the same value.
package enum TerminalSanitiser {
  /// Escapes all control characters, including newlines and tabs.
  package static func line(_ text: String) -> String { escaped(text, keepsLayout: false) }

  /// Escapes control characters except newlines and tabs.
  package static func lines(_ text: String) -> String { escaped(text, keepsLayout: true) }

  private static func escaped(_ text: String, keepsLayout: Bool) -> String {
    func isPlain(_ value: UInt32) -> Bool {
      value >= 0x20 && value < 0x7F || keepsLayout && (value == 0x0A || value == 0x09)
    }
    if text.utf8.allSatisfy({ isPlain(UInt32($0)) }) { return text }
    var shown = String.UnicodeScalarView()
    for scalar in text.unicodeScalars {
      switch scalar.properties.generalCategory {
      case _ where isPlain(scalar.value): shown.append(scalar)
      case .control, .format, .lineSeparator, .paragraphSeparator:
        for unit in scalar.utf16 {
          let digits = String(0x1_0000 + Int(unit), radix: 16, uppercase: true)
          shown += "\\u\(digits.dropFirst())".unicodeScalars
        }
      default: shown.append(scalar)
      }
    }
    return String(shown)
  }
}
