// SPDX-License-Identifier: Apache-2.0

/// Makes text fit for a terminal or a log, whoever has written it.
///
/// Control characters, and those that turn or break lines or cannot be seen, are shown as `\u001B`.
/// JSON reads that as the character itself, so JSON means the same afterwards.
package enum TerminalSanitiser {
  /// The text as one line.
  package static func line(_ text: String) -> String { escaped(text, keepsLayout: false) }

  /// The text with its line feeds and tabulators.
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
