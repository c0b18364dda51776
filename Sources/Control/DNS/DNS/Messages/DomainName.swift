// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A domain name: up to 127 labels of 1 to 63 bytes each (RFC 1035, section 3.1). Case is
/// preserved, but ignored in comparisons (RFC 4343).
public struct DomainName: Sendable {
  /// The wire format: length-prefixed labels, ending with the empty root label.
  public let wire: [UInt8]

  /// The maximum wire-format length in bytes.
  static let lengthMax = 255
  static let labelLengthMax = 63

  public static let root = DomainName(wire: [0])

  /// Wraps a name that is known to be well-formed.
  init(wire: [UInt8]) { self.wire = wire }

  /// Creates the reverse lookup name, such as `1.0.32.10.in-addr.arpa.` (RFC 1035, 3.5).
  public init(reverse address: IPv4Address) {
    var wire: [UInt8] = []
    for shift in [0, 8, 16, 24] as [UInt32] {
      let digits = String(address.bits >> shift & 0xFF).utf8
      wire.append(UInt8(digits.count))
      wire += digits
    }
    self.wire = wire + DomainName.reverseSuffix
  }

  private static let reverseSuffix: [UInt8] = [7] + "in-addr".utf8 + [4] + "arpa".utf8 + [0]

  /// The address encoded in an `in-addr.arpa.` name, or nil for any other name.
  public var reversedAddress: IPv4Address? {
    let labels = labels
    guard labels.count == 6, wire.map(lowerCased).suffix(14) == DomainName.reverseSuffix[...]
    else { return nil }
    let octets = labels[..<4].reversed().map { String(decoding: $0, as: UTF8.self) }
    return IPv4Address(octets.joined(separator: "."))
  }

  public var labels: [ArraySlice<UInt8>] {
    var labels: [ArraySlice<UInt8>] = []
    var position = 0
    while position < wire.count, wire[position] > 0 {
      let end = position + 1 + Int(wire[position])
      labels.append(wire[position + 1..<end])
      position = end
    }
    return labels
  }

  /// The name without its first label; nil for the root.
  public var parent: DomainName? {
    guard let length = wire.first, length > 0 else { return nil }
    return DomainName(wire: Array(wire[(Int(length) + 1)...]))
  }

  /// Whether this name is `domain` or a subdomain of it.
  public func isWithin(_ domain: DomainName) -> Bool {
    var position = 0
    while wire.count - position > domain.wire.count { position += Int(wire[position]) + 1 }
    let rest = wire[position...]
    return rest.count == domain.wire.count
      && zip(rest, domain.wire).allSatisfy { lowerCased($0) == lowerCased($1) }
  }
}

extension DomainName: Hashable {
  public static func == (left: DomainName, right: DomainName) -> Bool {
    left.wire.count == right.wire.count
      && zip(left.wire, right.wire).allSatisfy { lowerCased($0) == lowerCased($1) }
  }

  public func hash(into hasher: inout Hasher) {
    for byte in wire { hasher.combine(lowerCased(byte)) }
  }
}

extension DomainName: LosslessStringConvertible {
  /// The presentation format, with a trailing dot and `\DDD` escapes for unprintable bytes.
  public var description: String {
    guard wire.count > 1 else { return "." }
    var text: [UInt8] = []
    for label in labels {
      for byte in label {
        switch byte {
        case UInt8(ascii: "."), UInt8(ascii: "\\"): text += [UInt8(ascii: "\\"), byte]
        case 0x21...0x7E: text.append(byte)
        default:
          let digits = String(byte).utf8
          text +=
            "\\".utf8 + [UInt8](repeating: UInt8(ascii: "0"), count: 3 - digits.count) + digits
        }
      }
      text.append(UInt8(ascii: "."))
    }
    return String(decoding: text, as: UTF8.self)
  }

  /// Parses the presentation format with `\X` and `\DDD` escapes (RFC 1035, 5.1). The trailing dot
  /// is optional.
  public init?(_ description: String) {
    guard description != "." else {
      self = .root
      return
    }
    var wire: [UInt8] = [0]
    // The index of the current label's length byte.
    var start = 0
    var text = description.utf8.makeIterator()
    while let byte = text.next() {
      if byte == UInt8(ascii: ".") {
        guard wire[start] > 0 else { return nil }
        start = wire.count
        wire.append(0)
      } else {
        guard wire[start] < DomainName.labelLengthMax, wire.count < DomainName.lengthMax,
          let plain = byte == UInt8(ascii: "\\") ? DomainName.escaped(&text) : byte
        else { return nil }
        wire[start] += 1
        wire.append(plain)
      }
    }
    if wire[start] > 0 { wire.append(0) }
    guard 2...DomainName.lengthMax ~= wire.count else { return nil }
    self.wire = wire
  }

  /// Decodes the escape sequence after a backslash.
  private static func escaped(_ text: inout String.UTF8View.Iterator) -> UInt8? {
    guard let first = text.next() else { return nil }
    guard 48...57 ~= first else { return first }
    guard let second = text.next(), 48...57 ~= second, let third = text.next(), 48...57 ~= third
    else { return nil }
    return UInt8(exactly: Int(first - 48) * 100 + Int(second - 48) * 10 + Int(third - 48))
  }
}

/// Lower-cases an ASCII letter. Label length bytes (0 to 63) are unaffected.
@inline(__always)
func lowerCased(_ byte: UInt8) -> UInt8 { 65...90 ~= byte ? byte | 0x20 : byte }
