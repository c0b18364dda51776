// SPDX-License-Identifier: Apache-2.0

/// The parameters of a URL query or a URL-encoded form.
package struct FormParameters: Sendable {
  package static let contentType = "application/x-www-form-urlencoded"

  /// In input order. Names may repeat.
  package let pairs: [(name: String, value: String)]

  package init(_ pairs: [(name: String, value: String)]) {
    self.pairs = pairs
  }

  /// Parses `name=value&…`. Returns nil for a malformed escape or invalid UTF-8.
  package init?(encoded text: some StringProtocol) {
    var pairs: [(name: String, value: String)] = []
    for part in text.utf8.split(separator: UInt8(ascii: "&")) {
      let sides = part.split(
        separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
      guard let name = FormParameters.decoded(sides[0]),
        let value = sides.count == 2 ? FormParameters.decoded(sides[1]) : ""
      else { return nil }
      pairs.append((name, value))
    }
    self.pairs = pairs
  }

  package var encoded: String {
    pairs.map { "\(FormParameters.encoded($0.name))=\(FormParameters.encoded($0.value))" }
      .joined(separator: "&")
  }

  package func values(of name: String) -> [String] {
    pairs.filter { $0.name == name }.map(\.value)
  }

  /// Percent-decodes a path segment. Returns nil for a malformed escape or invalid UTF-8.
  package static func decoded(pathPart text: some StringProtocol) -> String? {
    decoded(text.utf8, plusIsBlank: false)
  }

  private static func decoded(
    _ text: some Collection<UInt8>, plusIsBlank: Bool = true
  ) -> String? {
    var bytes: [UInt8] = []
    var rest = text.makeIterator()
    while let byte = rest.next() {
      switch byte {
      case UInt8(ascii: "+") where plusIsBlank: bytes.append(UInt8(ascii: " "))
      case UInt8(ascii: "%"):
        guard let high = rest.next().flatMap(digit), let low = rest.next().flatMap(digit)
        else { return nil }
        bytes.append(high << 4 | low)
      default: bytes.append(byte)
      }
    }
    return String(validating: bytes, as: UTF8.self)
  }

  private static func digit(_ byte: UInt8) -> UInt8? {
    Character(UnicodeScalar(byte)).hexDigitValue.map { UInt8($0) }
  }

  /// Percent-encodes a parameter name, value or path segment.
  package static func encoded(_ text: String) -> String {
    text.utf8.reduce(into: "") { encoded, byte in
      let scalar = UnicodeScalar(byte)
      switch scalar {
      case "a"..."z", "A"..."Z", "0"..."9", "-", ".", "_": encoded.unicodeScalars.append(scalar)
      default:
        encoded += (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
      }
    }
  }
}
