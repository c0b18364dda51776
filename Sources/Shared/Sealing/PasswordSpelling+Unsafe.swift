// SPDX-License-Identifier: Apache-2.0

/// Detects invisible characters that make two passwords differ.
///
/// Editors and `echo` append a newline, and Windows tools prepend a byte order mark. Both end up in
/// environment secrets created from such a file.
///
/// Why this is sound: `withBytes` provides `count` bytes, and only those are read. Copies go into a
/// `SecretBytes` of exactly the written length.
extension Password {
  /// The kinds of invisible characters in a password.
  public struct InvisibleCharacters: OptionSet, Sendable {
    public let rawValue: UInt8

    public init(rawValue: UInt8) { self.rawValue = rawValue }

    /// A leading UTF-8 byte order mark.
    public static let byteOrderMark = InvisibleCharacters(rawValue: 1)
    /// Trailing line breaks.
    public static let lineBreak = InvisibleCharacters(rawValue: 2)
    /// A leading or trailing space or tab.
    public static let blank = InvisibleCharacters(rawValue: 4)
    /// Control characters, or invisible Unicode characters.
    public static let other = InvisibleCharacters(rawValue: 8)
  }

  private static let byteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]
  private static let lineBreaks: [[UInt8]] = [[], [10], [13, 10]]

  public var invisibles: InvisibleCharacters {
    unsafe secret.withBytes { memory in
      let bytes = unsafe UnsafeBufferPointer(start: memory, count: secret.count)
      let text = unsafe Password.text(in: bytes)
      var found: InvisibleCharacters = text.lowerBound > 0 ? .byteOrderMark : []
      if text.upperBound < secret.count { found.insert(.lineBreak) }
      for index in text where unsafe Password.isInvisible(bytes, index, text.upperBound) {
        found.insert(.other)
      }
      for index in [text.first, text.last] {
        if let index, unsafe [32, 9].contains(bytes[index]) { found.insert(.blank) }
      }
      return found
    }
  }

  /// The variants of this password with and without a byte order mark and a trailing line break.
  public var otherSpellings: [Password] {
    let text = unsafe secret.withBytes { memory in
      unsafe Password.text(in: UnsafeBufferPointer(start: memory, count: secret.count))
    }
    guard !text.isEmpty else { return [] }
    return [[], Password.byteOrderMark].flatMap { mark in
      Password.lineBreaks.map { Password(secret: secret.part(text, after: mark, before: $0)) }
    }.filter { $0 != self }
  }

  /// Returns the range without the byte order mark and trailing line breaks.
  @unsafe
  private static func text(in bytes: UnsafeBufferPointer<UInt8>) -> Range<Int> {
    let start = unsafe bytes.starts(with: byteOrderMark) ? byteOrderMark.count : 0
    var end = bytes.count
    while unsafe end > start && [10, 13].contains(bytes[end - 1]) { end -= 1 }
    return start..<end
  }

  /// Returns whether a control character, Unicode space or zero-width character starts at `index`.
  @unsafe
  private static func isInvisible(
    _ bytes: UnsafeBufferPointer<UInt8>, _ index: Int, _ end: Int
  ) -> Bool {
    let byte = unsafe bytes[index]
    guard byte >= 0x80 else { return byte < 32 && byte != 9 || byte == 127 }
    func next(_ distance: Int) -> UInt8 {
      index + distance < end ? unsafe bytes[index + distance] : 0
    }
    switch (byte, next(1)) {
    case (0xC2, 0x80...0xA0), (0xC2, 0xAD): return true
    case (0xE2, 0x80): return 0x80...0x8F ~= next(2) || 0xA8...0xAF ~= next(2)
    case (0xE2, 0x81): return 0x9F...0xAF ~= next(2)
    case (0xE3, 0x80): return next(2) == 0x80
    case (0xEF, 0xBB): return next(2) == 0xBF
    default: return false
    }
  }
}

extension SecretBytes {
  /// Returns a copy of `range` between a non-secret prefix and suffix.
  fileprivate func part(
    _ range: Range<Int>, after head: [UInt8], before tail: [UInt8]
  ) -> SecretBytes {
    precondition(range.lowerBound >= 0 && range.upperBound <= count, "a part is inside")
    return unsafe withBytes { bytes in
      unsafe SecretBytes(count: head.count + range.count + tail.count) { output in
        unsafe output.update(from: head, count: head.count)
        unsafe (output + head.count).update(from: bytes + range.lowerBound, count: range.count)
        unsafe (output + head.count + range.count).update(from: tail, count: tail.count)
      }
    }
  }
}
