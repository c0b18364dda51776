// SPDX-License-Identifier: Apache-2.0

/// A character that stands where TOML has another one, which often looks the same.
///
/// Text that was copied from a web page or a word processor is full of them: no-break spaces
/// instead of blanks, and quotation marks that lean.
package struct ConfusableCharacter: Equatable {
  /// What was to be typed.
  private enum Intended: Equatable {
    case blank
    case lineBreak
    case nothing
    case character(String)
  }

  private let scalar: Unicode.Scalar
  private let meant: Intended

  /// Nil for a character that is no such one.
  package init?(_ scalar: Unicode.Scalar) {
    guard !scalar.isASCII, let meant = ConfusableCharacter.meant(by: scalar) else { return nil }
    self.scalar = scalar
    self.meant = meant
  }

  /// Whether it is taken for this character.
  func isMeant(as byte: UInt8) -> Bool { meant == .character(String(Unicode.Scalar(byte))) }

  /// What it is, and what to do about it.
  var complaint: String {
    let advice =
      switch meant {
      case .blank: "type a plain space instead"
      case .lineBreak: "type a line break instead"
      case .nothing: "remove it"
      case .character(let text): "type \(text) instead"
      }
    return "\(name) is not allowed here; \(advice)"
  }

  /// What it is called, and its number.
  package var name: String {
    let digits = String(scalar.value, radix: 16, uppercase: true)
    let number = "U+" + String(repeating: "0", count: max(0, 4 - digits.count)) + digits
    guard scalar != "\u{FEFF}" else { return "byte order mark (\(number))" }
    return scalar.properties.name.map { "\($0.lowercased()) (\(number))" } ?? number
  }

  private static func meant(by scalar: Unicode.Scalar) -> Intended? {
    switch scalar.value {
    case 0xAB, 0xBB, 0x201C...0x201F, 0x2033, 0x2036, 0x301D...0x301F: return .character("\"")
    case 0xB4, 0x2018...0x201B, 0x2032, 0x2035, 0x2039, 0x203A: return .character("'")
    case 0x2010...0x2015, 0x2212, 0xFE58, 0xFE63: return .character("-")
    // The same characters as wide as Chinese ones.
    case 0xFF01...0xFF5E:
      return .character(String(Unicode.Scalar(UInt8(scalar.value - 0xFEE0))))
    default: break
    }
    switch scalar.properties.generalCategory {
    case .spaceSeparator: return .blank
    case .lineSeparator, .paragraphSeparator: return .lineBreak
    case .format: return .nothing
    default: return nil
    }
  }
}

extension TOMLParser {
  /// The character that comes next.
  var nextScalar: Unicode.Scalar? {
    String(decoding: bytes[offset...].prefix(4), as: UTF8.self).unicodeScalars.first
  }

  /// What is wrong with the next character, whatever was expected; nil if that is the question.
  var strangeness: String? {
    if peek == UInt8(ascii: "\r"), bytes[offset...].dropFirst().first != UInt8(ascii: "\n") {
      return """
        a bare carriage return is not a line ending; save the file with Unix or Windows line endings
        """
    }
    return nextScalar.flatMap(ConfusableCharacter.init)?.complaint
  }

  /// Goes to the first character from `start` to `end` that is taken for another one; false if
  /// there is none.
  mutating func goToLookalike(
    from start: Int, to end: Int, where isMeant: (ConfusableCharacter) -> Bool = { _ in true }
  ) -> Bool {
    let before = offset
    offset = start
    while offset < end, let scalar = nextScalar {
      if let lookalike = ConfusableCharacter(scalar), isMeant(lookalike) { return true }
      offset += UTF8.width(scalar)
    }
    offset = before
    return false
  }
}
