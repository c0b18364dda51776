// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Sealing

@Suite struct PasswordSpellingTests {
  private func password(_ text: String) -> Password { Password(Array(text.utf8)) }

  /// Variants produced by `echo`, editors and Notepad.
  private let spellings = [
    "pass word", "pass word\n", "pass word\r\n", "\u{FEFF}pass word", "\u{FEFF}pass word\n",
    "\u{FEFF}pass word\r\n",
  ]

  @Test func eachSpellingLeadsToAllOthers() {
    for own in spellings {
      let others = password(own).otherSpellings
      #expect(others == spellings.filter { $0 != own }.map(password))
    }
  }

  @Test func whatIsLeftOfMoreLineBreaksIsTheSamePassword() {
    #expect(password("pass word\n\r\n\n").otherSpellings == spellings.map(password))
  }

  @Test(arguments: ["", "\n", "\r\n\n", "\u{FEFF}", "\u{FEFF}\n"])
  func nothingIsNoSpellingOfAPassword(_ text: String) {
    #expect(password(text).otherSpellings.isEmpty)
  }

  @Test(
    arguments: [
      ("p\u{E4}ss w\u{F6}rd\u{20AC}", []), ("", []), ("a\tb", []),
      ("a\n", .lineBreak), ("a\n\r\n", .lineBreak), ("\u{FEFF}a", .byteOrderMark), ("a ", .blank),
      ("\ta", .blank), (" \n", [.blank, .lineBreak]), ("a\u{A0}", .other), ("a\nb", .other),
      ("a\u{200B}b", .other), ("a\u{3000}b", .other), ("a\u{FEFF}b", .other), ("\0a\0b", .other),
      ("a\u{2028}", .other), ("a\u{2060}", .other), ("a\u{AD}b", .other), ("\u{2026}\u{2014}", []),
    ] as [(String, Password.InvisibleCharacters)])
  func whatNobodySeesIsFound(_ text: String, _ found: Password.InvisibleCharacters) {
    #expect(password(text).invisibles == found)
  }

  @Test func cutCharactersAreNoneOfThem() {
    for end in [[0xC2], [0xE2], [0xE2, 0x80], [0xEF, 0xBB]] as [[UInt8]] {
      #expect(Password([0x61] + end).invisibles == [])
    }
  }
}
