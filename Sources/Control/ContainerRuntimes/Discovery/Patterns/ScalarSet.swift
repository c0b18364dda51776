// SPDX-License-Identifier: Apache-2.0

/// A character class of a regular expression.
struct ScalarSet {
  static let any = ScalarSet(ranges: [0...0x10_FFFF])
  static let word = ScalarSet(bounds: "09AZ__az")
  private static let posixBounds: [String: String] = [
    "alnum": "09AZaz", "alpha": "AZaz", "ascii": "\0\u{7F}", "blank": "\t\t  ",
    "cntrl": "\0\u{1F}\u{7F}\u{7F}", "digit": "09", "graph": "!~", "lower": "az", "print": " ~",
    "punct": "!/:@[`{~", "space": "\t\r  ", "upper": "AZ", "word": "09AZ__az", "xdigit": "09AFaf",
  ]

  /// In any order, and may overlap.
  var ranges: [ClosedRange<UInt32>]

  func contains(_ scalar: UInt32) -> Bool { ranges.contains { $0.contains(scalar) } }

  var inverted: ScalarSet {
    var gaps: [ClosedRange<UInt32>] = []
    var next: UInt32 = 0
    for range in ranges.sorted(by: { $0.lowerBound < $1.lowerBound }) {
      if range.lowerBound > next { gaps.append(next...range.lowerBound - 1) }
      next = max(next, range.upperBound + 1)
    }
    if next <= 0x10_FFFF { gaps.append(next...0x10_FFFF) }
    return ScalarSet(ranges: gaps)
  }

  /// With both cases of each ASCII letter.
  var caseFolded: ScalarSet {
    let alphabets: [ClosedRange<UInt32>] = [0x41...0x5A, 0x61...0x7A]
    var result: ScalarSet = self
    for alphabet in alphabets {
      for range in ranges where range.overlaps(alphabet) {
        let letters: ClosedRange<UInt32> = range.clamped(to: alphabet)
        result.ranges.append((letters.lowerBound ^ 0x20)...(letters.upperBound ^ 0x20))
      }
    }
    return result
  }
}

extension ScalarSet {
  /// A class like `[:alpha:]`.
  init?(posixName: String) {
    guard let bounds: String = Self.posixBounds[posixName] else { return nil }
    self.init(bounds: bounds)
  }

  /// `bounds` has the first and the last character of each range.
  private init(bounds: String) {
    let ends: [UInt32] = bounds.unicodeScalars.map(\.value)
    self.init(ranges: stride(from: 0, to: ends.count, by: 2).map { ends[$0]...ends[$0 + 1] })
  }
}
