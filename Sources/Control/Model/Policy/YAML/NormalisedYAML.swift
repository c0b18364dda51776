// SPDX-License-Identifier: Apache-2.0

/// A user's file normalised for libyaml, with lines and columns preserved.
///
/// Meaningful policy values are ASCII without whitespace, so normalisation does not alter them.
struct NormalisedYAML {
  /// The offset that maps `@`, `%` and the backtick to private-use characters, as they cannot start
  /// a plain scalar.
  private static let placeholder: UInt32 = 0xE000

  /// UTF-8 with LF line endings, and with tabs and no-break spaces replaced by spaces.
  private(set) var bytes: [UInt8] = []
  /// The lines indented with tabs, which only flow style allows.
  private(set) var tabbedLines: Set<Int> = []
  /// The columns at which `loosenColons` inserted spaces, by line.
  private var insertions: [Int: [Int]] = [:]
  /// Whether any `%`, `@` or backtick was replaced by a private-use character.
  private var hasPlaceholders: Bool = false

  /// Accepts UTF-8, or UTF-16 with a byte order mark (as from PowerShell), with any line endings.
  init(_ file: [UInt8]) throws(YAMLError) {
    var decoded = String(decoding: file, as: UTF8.self)
    if file.starts(with: [0xFF, 0xFE]) || file.starts(with: [0xFE, 0xFF]) {
      let units = stride(from: 1, to: file.count, by: 2)
        .map { UInt16(file[$0]) << 8 | UInt16(file[$0 - 1]) }
      decoded = String(decoding: file[0] == 0xFF ? units : units.map(\.byteSwapped), as: UTF16.self)
    }
    bytes.reserveCapacity(file.count + 1)
    var (line, number): ([UInt8], Int) = ([], 1)
    var (followsReturn, isInDocument): (Bool, Bool) = (false, false)
    var scalars = (decoded + "\n").unicodeScalars.makeIterator()
    while let scalar = scalars.next()?.value {
      if scalar >= 0x20, scalar < 0x7F {
        line.append(UInt8(truncatingIfNeeded: scalar))
      } else if scalar == 0x0D || scalar == 0x0A {
        if scalar == 0x0D || !followsReturn {
          try add(&line, number, &isInDocument)
          line.removeAll(keepingCapacity: true)
          number += 1
        }
      } else if let others = Self.replacement(scalar) {
        line += others
      } else {
        throw YAMLError(
          YAMLPosition(line: number, column: line.count(where: Self.beginsCharacter) + 1),
          "there is a control character", "plain text in UTF-8")
      }
      followsReturn = scalar == 0x0D
    }
  }

  /// Returns the bytes for a scalar outside printable ASCII, or nil for a forbidden control
  /// character.
  private static func replacement(_ scalar: UInt32) -> [UInt8]? {
    switch scalar {
    case 0x09: [0x09]
    case ..<0x20: nil
    case 0xFEFF: []
    // No-break spaces, copied from a web page.
    case 0xA0, 0x202F: [0x20]
    // libyaml rejects some of these and treats others as line breaks, which would end a comment.
    case 0x7F...0x9F, 0x2028, 0x2029, 0xFFFE, 0xFFFF, placeholder..<placeholder + 0x80:
      Array("\u{FFFD}".utf8)
    default: Unicode.Scalar(scalar).map { Array($0.utf8) }
    }
  }

  private static func beginsCharacter(_ byte: UInt8) -> Bool { byte & 0xC0 != 0x80 }

  private mutating func add(
    _ line: inout [UInt8], _ number: Int, _ isInDocument: inout Bool
  ) throws(YAMLError) {
    defer { bytes.append(0x0A) }
    var start: Int = 0
    if line.count == 3 || line.count > 3 && line[3] <= 0x20,
      line.starts(with: "---".utf8) || line.starts(with: "...".utf8)
    {
      // libyaml would require `---` after `...` anyway.
      line.replaceSubrange(..<3, with: "---".utf8)
      (start, isInDocument) = (3, false)
    }
    if let first = line[start...].firstIndex(where: { $0 > 0x20 }), line[first] != 0x23 {
      // Ignore directives.
      if !isInDocument, first == 0, line[0] == UInt8(ascii: "%") { return }
      if !isInDocument, "`/".utf8.contains(line[first]) {
        throw YAMLError(
          YAMLPosition(line: number, column: first + 1),
          "a Markdown fence or a // comment is not YAML", "comments after #")
      }
      isInDocument = true
      if start == 0, line[..<first].contains(0x09) { tabbedLines.insert(number) }
    }
    var index: Int = 0
    while index < line.count {
      let byte: UInt8 = line[index]
      index += 1
      if byte == 0x25 || byte == 0x40 || byte == 0x60 {
        bytes += [0xEE, 0x80 | byte >> 6, 0x80 | byte & 0x3F]
        hasPlaceholders = true
        continue
      }
      bytes.append(byte == 0x09 ? 0x20 : byte)
      if byte == 0x5C { Self.replaceSurrogate(at: index, in: &line) }
    }
  }

  /// Replaces a JSON surrogate escape, which libyaml rejects, with U+FFFD.
  private static func replaceSurrogate(at index: Int, in line: inout [UInt8]) {
    guard index + 5 <= line.count, line[index] == UInt8(ascii: "u"),
      let unit = UInt16(String(decoding: line[index + 1..<index + 5], as: UTF8.self), radix: 16),
      UTF16.isSurrogate(unit)
    else { return }
    line.replaceSubrange(index + 1..<index + 5, with: "FFFD".utf8)
  }

  /// Maps placeholders in a scalar back to the original characters.
  func restored(_ scalar: String) -> String {
    guard hasPlaceholders, scalar.utf8.contains(0xEE) else { return scalar }
    let scalars = scalar.unicodeScalars.map { (one: Unicode.Scalar) -> Unicode.Scalar in
      let low: UInt32 = one.value &- Self.placeholder
      return low == 0x25 || low == 0x40 || low == 0x60 ? Unicode.Scalar(UInt8(low)) : one
    }
    return String(String.UnicodeScalarView(scalars))
  }

  // MARK: Positions

  /// A line and column with its offset in `bytes`.
  struct Cursor {
    var position = YAMLPosition(line: 1, column: 1)
    /// The byte offset in `bytes`.
    var index: Int = 0
  }

  /// Moves a cursor forward to a position, in linear time.
  func advance(_ cursor: inout Cursor, to position: YAMLPosition) {
    while cursor.index < bytes.count, cursor.position < position { step(&cursor) }
  }

  private func step(_ cursor: inout Cursor) {
    let byte: UInt8 = bytes[cursor.index]
    cursor.index += byte < 0x80 ? 1 : (~byte).leadingZeroBitCount
    cursor.position.column += 1
    if byte == 0x0A { cursor.position = YAMLPosition(line: cursor.position.line + 1, column: 1) }
  }

  /// Inserts a space between each colon and a following bracket or comma. YAML 1.2 allows
  /// `{ports:[]}`, but libyaml does not.
  mutating func loosenColons(from start: Cursor) {
    var (cursor, loose): (Cursor, [UInt8]) = (start, Array(bytes[..<start.index]))
    while cursor.index < bytes.count {
      let index: Int = cursor.index
      step(&cursor)
      loose += bytes[index..<cursor.index]
      guard bytes[index] == UInt8(ascii: ":"), ",[]{}".utf8.contains(bytes[cursor.index]) else {
        continue
      }
      loose.append(0x20)
      insertions[cursor.position.line, default: []].append(cursor.position.column)
      cursor.position.column += 1
    }
    bytes = loose
  }

  /// Maps a position in `bytes` back to the original file.
  func original(_ position: YAMLPosition) -> YAMLPosition {
    let count: Int = insertions[position.line]?.count { $0 < position.column } ?? 0
    return YAMLPosition(line: position.line, column: position.column - count)
  }
}
