// SPDX-License-Identifier: Apache-2.0

/// A netlink attribute to be written; the first value is its type (`NFTA_…`).
enum NFTOutgoingAttribute {
  case bytes(UInt8, [UInt8])
  case number(UInt8, UInt32)
  case text(UInt8, String)
  case nested(UInt8, [NFTOutgoingAttribute])

  static func data(_ type: UInt8, _ value: [UInt8]) -> NFTOutgoingAttribute {
    .nested(type, [.bytes(1, value)])
  }

  static func verdict(_ type: UInt8, _ verdict: NFTVerdict) -> NFTOutgoingAttribute {
    let parts: [NFTOutgoingAttribute] =
      switch verdict {
      case .drop: [.number(1, 0)]
      case .accept: [.number(1, 1)]
      case .jump(let chain): [.number(1, UInt32(bitPattern: -3)), .text(2, chain)]
      case .goto(let chain): [.number(1, UInt32(bitPattern: -4)), .text(2, chain)]
      case .return: [.number(1, UInt32(bitPattern: -5))]
      }
    return .nested(type, [.nested(2, parts)])
  }

  /// Annotations for nft and iptables, as type-length-value records whose type is their index.
  static func userData(_ type: UInt8, _ records: [[UInt8]]) -> NFTOutgoingAttribute {
    .bytes(type, records.enumerated().flatMap { [UInt8($0), UInt8(clamping: $1.count)] + $1 })
  }

  /// Headers are little-endian, as all supported architectures are.
  func write(to output: inout [UInt8]) {
    let start: Int = output.count
    output += repeatElement(0, count: 4)
    switch self {
    case .bytes(let type, let value):
      output[start + 2] = type
      output += value
    case .number(let type, let value):
      output[start + 2] = type
      output += value.networkBytes()
    case .text(let type, let value):
      output[start + 2] = type
      output += value.utf8
      output.append(0)
    case .nested(let type, let children):
      (output[start + 2], output[start + 3]) = (type, 0x80)
      for child in children { child.write(to: &output) }
    }
    output[start] = UInt8(truncatingIfNeeded: output.count - start)
    output[start + 1] = UInt8(truncatingIfNeeded: (output.count - start) >> 8)
    output.padToWord()
  }
}

extension FixedWidthInteger {
  var hostBytes: [UInt8] { bigEndian.networkBytes() }

  /// The `count` least significant bytes, in network order.
  func networkBytes(_ count: Int = Self.bitWidth / 8) -> [UInt8] {
    (0..<count).map { UInt8(truncatingIfNeeded: self >> (8 * (count - 1 - $0))) }
  }
}

extension [UInt8] {
  mutating func padToWord() { self += repeatElement(0, count: -count & 3) }
}
