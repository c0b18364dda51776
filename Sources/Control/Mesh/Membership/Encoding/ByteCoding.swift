// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Sealing

/// Parses big-endian numbers and length-prefixed fields. Every value has exactly one encoding.
struct ByteReader {
  private(set) var rest: ArraySlice<UInt8>

  init(_ bytes: [UInt8]) { rest = bytes[...] }

  mutating func bytes(_ count: Int) throws(MembershipError) -> [UInt8] {
    guard count <= rest.count else { throw .malformed }
    defer { rest = rest.dropFirst(count) }
    return Array(rest.prefix(count))
  }

  mutating func key() throws(MembershipError) -> PublicKey { try bytes(SigningKey.keyLength) }

  mutating func name() throws(MembershipError) -> PeerName {
    PeerName(bits: UInt64(try number(width: 6)))
  }

  mutating func keys() throws(MembershipError) -> [PublicKey] {
    try list { reader throws(MembershipError) in try reader.key() }
  }

  /// `width` is in bytes, and at most 7.
  mutating func number(width: Int) throws(MembershipError) -> Int {
    try bytes(width).reduce(0) { $0 << 8 | Int($1) }
  }

  mutating func flag() throws(MembershipError) -> Bool {
    let value: Int = try number(width: 1)
    guard value <= 1 else { throw .malformed }
    return value == 1
  }

  /// Rejects control characters, so that the text is safe in logs and configuration files.
  mutating func text(lengthMax: Int = 2048) throws(MembershipError) -> String {
    let length: Int = try number(width: 2)
    guard length <= lengthMax, let text = String(validating: try bytes(length), as: UTF8.self),
      text.unicodeScalars.allSatisfy({ $0.properties.generalCategory != .control })
    else { throw .malformed }
    return text
  }

  mutating func list<Element>(
    _ element: (inout ByteReader) throws(MembershipError) -> Element
  ) throws(MembershipError) -> [Element] {
    var elements: [Element] = []
    for _ in 0..<(try number(width: 3)) { elements.append(try element(&self)) }
    return elements
  }

  func finish() throws(MembershipError) { guard rest.isEmpty else { throw .malformed } }
}

// The encodings that `ByteReader` parses.
extension [UInt8] {
  init(number: Int, width: Int) {
    self = (0..<width).reversed().map { UInt8(truncatingIfNeeded: number >> (8 * $0)) }
  }

  init(text: String) { self = Self(number: text.utf8.count, width: 2) + text.utf8 }

  init(list: [[UInt8]]) { self = Self(fields: [Self(number: list.count, width: 3)] + list) }

  init(fields: [[UInt8]]) {
    self = []
    for field in fields { self += field }
  }
}

extension String {
  static let labelLengthMax: Int = 64

  /// The longest prefix, without control characters, that fits in a record.
  var asLabel: String {
    var label = String(unicodeScalars.filter { $0.properties.generalCategory != .control })
    while label.utf8.count > Self.labelLengthMax { label.removeLast() }
    return label
  }
}
