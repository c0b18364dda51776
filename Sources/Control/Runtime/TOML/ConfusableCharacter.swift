// SPDX-License-Identifier: Apache-2.0

/// A non-ASCII lookalike of a TOML character, such as a no-break space or curly quote pasted from a
/// web page.
package struct ConfusableCharacter: Equatable {
  /// The character that the user probably meant.
  private enum Intended: Equatable {
    case blank
    case lineBreak
    case nothing
    case character(String)
  }

  private let scalar: Unicode.Scalar
  private let intended: Intended

  /// Returns nil if the scalar is not a known lookalike.
  package init?(_ scalar: Unicode.Scalar) {
    guard !scalar.isASCII, let intended = ConfusableCharacter.intended(by: scalar) else {
      return nil
    }
    self.scalar = scalar
    self.intended = intended
  }

  /// Whether this is a lookalike of the ASCII character `byte`.
  func isMeant(as byte: UInt8) -> Bool { intended == .character(String(Unicode.Scalar(byte))) }

  /// An error message that names the character and its replacement.
  var complaint: String {
    let advice =
      switch intended {
      case .blank: "type a plain space instead"
      case .lineBreak: "type a line break instead"
      case .nothing: "remove it"
      case .character(let text): "type \(text) instead"
      }
    return "\(name) is not allowed here; \(advice)"
  }

  /// The Unicode name and code point.
  package var name: String {
    let digits = String(scalar.value, radix: 16, uppercase: true)
    let number = "U+" + String(repeating: "0", count: max(0, 4 - digits.count)) + digits
    guard scalar != "\u{FEFF}" else { return "byte order mark (\(number))" }
    return scalar.properties.name.map { "\($0.lowercased()) (\(number))" } ?? number
  }

  private static func intended(by scalar: Unicode.Scalar) -> Intended? {
    switch scalar.value {
    case 0xAB, 0xBB, 0x201C...0x201F, 0x2033, 0x2036, 0x301D...0x301F: return .character("\"")
    case 0xB4, 0x2018...0x201B, 0x2032, 0x2035, 0x2039, 0x203A: return .character("'")
    case 0x2010...0x2015, 0x2212, 0xFE58, 0xFE63: return .character("-")
    // Fullwidth forms of ASCII.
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
  var nextScalar: Unicode.Scalar? {
    String(decoding: bytes[offset...].prefix(4), as: UTF8.self).unicodeScalars.first
  }

  /// An error message if the next character is a bare CR or a Unicode lookalike.
  var confusableCharacterError: String? {
    if peek == UInt8(ascii: "\r"), bytes[offset...].dropFirst().first != UInt8(ascii: "\n") {
      return """
        a bare carriage return is not a line ending; save the file with Unix or Windows line endings
        """
    }
    return nextScalar.flatMap(ConfusableCharacter.init)?.complaint
  }

  /// Moves the cursor to the first matching lookalike in `start..<end`. Returns false if there is
  /// none.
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
