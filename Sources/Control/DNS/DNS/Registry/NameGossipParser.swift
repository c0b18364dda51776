// SPDX-License-Identifier: Apache-2.0

import Inet

/// A fast parser for `nameserver` gossip with the standard gob type definitions.
///
/// Several neighbours each send up to 100,000 names twice a minute. `GobDecoder` is several times
/// slower and is the fallback for any other layout.
struct NameGossipParser {
  private let bytes: [UInt8]
  private var position = 0
  /// The gob type IDs that the sender chose for `GossipData`, `Entries` and `Entry`.
  private var types: [Int64?] = [nil, nil, nil]

  init(_ bytes: [UInt8]) { self.bytes = bytes }

  // MARK: Definitions

  /// An element of the pattern that the gob type definitions must match.
  private enum DefinitionToken {
    case bytes([UInt8])
    /// A length prefix, which varies with the type IDs.
    case length
    /// A reference to a type ID, by index into `types`.
    case type(Int)
    /// The negated type ID that starts a definition.
    case definition(Int)
  }

  /// Returns the pattern for the start of a struct or slice definition.
  private static func begin(_ kind: UInt8, _ name: String, _ type: Int) -> [DefinitionToken] {
    [.length, .definition(type), .bytes([kind, 1, 1, UInt8(name.utf8.count)] + name.utf8 + [1])]
      + [.type(type)]
  }

  /// Encodes the definition of a field with a built-in gob type.
  private static func field(_ name: String, _ type: UInt8) -> [UInt8] {
    [1, UInt8(name.utf8.count)] + name.utf8 + [1, type, 0]
  }

  private static let definitions: [DefinitionToken] = {
    // Encoded IDs of gob's built-in types.
    let int: UInt8 = 4
    let uint: UInt8 = 6
    let string: UInt8 = 12
    var parts = begin(3, "GossipData", 0)
    parts.append(.bytes([0, 1, 2] + field("Timestamp", int) + [1, 7] + "Entries".utf8 + [1]))
    parts += [.type(1), .bytes([0, 0, 0])]
    parts += begin(2, "Entries", 1) + [.bytes([0, 1]), .type(2), .bytes([0, 0])]
    parts += begin(3, "Entry", 2)
    let first = [0, 1, 6] + field("ContainerID", string) + field("Origin", uint)
    let second = field("Addr", uint) + field("Hostname", string) + field("Version", int)
    parts.append(.bytes(first + second + field("Tombstone", int) + [0, 0]))
    return parts
  }()

  private mutating func hasDefinitions() -> Bool {
    for part in NameGossipParser.definitions {
      switch part {
      case .length: guard uint() != nil else { return false }
      case .bytes(let expected):
        guard bytes[position...].starts(with: expected) else { return false }
        position += expected.count
      case .type(let index): guard hasType(int(), index) else { return false }
      case .definition(let index):
        guard let number = int(), Int64.min + 1..<0 ~= number, hasType(-number, index) else {
          return false
        }
      }
    }
    return true
  }

  private mutating func hasType(_ number: Int64?, _ index: Int) -> Bool {
    if types[index] == nil { types[index] = number }
    return number != nil && types[index] == number
  }

  // MARK: The value

  /// Parses the message. Returns nil if it is malformed or has a non-standard layout.
  mutating func message() -> NameGossipMessage? {
    guard hasDefinitions(), let length = uint(), length == UInt64(bytes.count - position),
      hasType(int(), 0)
    else { return nil }
    var message = NameGossipMessage(timestamp: 0, entries: [])
    var field: UInt64 = 0
    while let delta = uint(), delta <= 2 {
      field += delta
      switch (delta, field) {
      case (0, _): return position == bytes.count ? message : nil
      case (_, 1):
        guard let time = int() else { return nil }
        message.timestamp = time
      case (_, 2):
        guard let count = uint(), count <= UInt64(bytes.count - position) else { return nil }
        for _ in 0..<count {
          guard let entry = entry() else { return nil }
          message.entries.append(entry)
        }
      default: return nil
      }
    }
    return nil
  }

  private mutating func entry() -> GossipedDNSRecord? {
    var container = ""
    var hostname = ""
    var numbers: (origin: UInt64, address: UInt64) = (0, 0)
    var changes: (version: Int64, tombstone: Int64) = (0, 0)
    var field: UInt64 = 0
    while let delta = uint(), delta <= 6 {
      field += delta
      switch (delta, field) {
      case (0, _):
        guard let bits = UInt32(exactly: numbers.address), numbers.origin >> 48 == 0 else {
          return nil
        }
        return GossipedDNSRecord(
          hostname: hostname, container: container, origin: PeerName(bits: numbers.origin),
          address: IPv4Address(bits: bits), version: changes.version, tombstone: changes.tombstone)
      case (_, 1): guard text(&container) else { return nil }
      case (_, 2): guard number(&numbers.origin) else { return nil }
      case (_, 3): guard number(&numbers.address) else { return nil }
      case (_, 4): guard text(&hostname) else { return nil }
      case (_, 5): guard number(&changes.version) else { return nil }
      case (_, 6): guard number(&changes.tombstone) else { return nil }
      default: return nil
      }
    }
    return nil
  }

  // MARK: Primitives

  private mutating func number(_ value: inout UInt64) -> Bool {
    guard let number = uint() else { return false }
    value = number
    return true
  }

  private mutating func number(_ value: inout Int64) -> Bool {
    guard let number = int() else { return false }
    value = number
    return true
  }

  private mutating func text(_ value: inout String) -> Bool {
    guard let count = uint(), count <= UInt64(bytes.count - position) else { return false }
    let end = position + Int(count)
    value = String(decoding: bytes[position..<end], as: UTF8.self)
    position = end
    return true
  }

  private mutating func uint() -> UInt64? {
    guard position < bytes.count else { return nil }
    let first = bytes[position]
    position += 1
    guard first > 127 else { return UInt64(first) }
    let count = 256 - Int(first)
    guard count <= 8, count <= bytes.count - position else { return nil }
    var number: UInt64 = 0
    for _ in 0..<count {
      number = number << 8 | UInt64(bytes[position])
      position += 1
    }
    return number
  }

  private mutating func int() -> Int64? {
    guard let bits = uint() else { return nil }
    let half = Int64(bits >> 1)
    return bits & 1 == 0 ? half : ~half
  }
}
