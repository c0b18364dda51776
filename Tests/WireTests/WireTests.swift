// SPDX-License-Identifier: Apache-2.0

// Header tests mirror `Sources/Shared/Wire`. Each covers golden decoding and encoding, random round
// trips, truncation and fuzzing.
//
// Header views are non-escapable, so each file has a helper that copies all fields into a value,
// which also exercises every accessor.

import Inet
import TestSupport

/// Mutates up to three bytes of `prefix` and sometimes truncates it. Purely random input rarely
/// passes a parser's first check.
func plausible(_ prefix: [UInt8], _ generator: inout SeededGenerator) -> [UInt8] {
  var bytes = prefix
  for _ in 0..<generator.number(below: 4) where !bytes.isEmpty {
    let index = generator.number(below: bytes.count)
    bytes[index] = UInt8(truncatingIfNeeded: generator.next())
  }
  bytes.removeLast(generator.number(below: 5) == 0 ? generator.number(below: bytes.count + 1) : 0)
  return bytes
}

/// Checks that `parse` does not trap on 100,000 inputs, half of them mutations of `golden`.
func hammer(seed: UInt64, golden: [UInt8], _ parse: ([UInt8]) -> Void) {
  var generator = SeededGenerator(seed: seed)
  for _ in 0..<50_000 {
    parse(generator.bytes(generator.number(below: 80)))
    parse(plausible(golden, &generator))
  }
}

extension MACAddress {
  static func random(_ generator: inout SeededGenerator) -> MACAddress {
    MACAddress(bits: generator.next())
  }
}

extension IPv4Address {
  static func random(_ generator: inout SeededGenerator) -> IPv4Address {
    IPv4Address(bits: UInt32(truncatingIfNeeded: generator.next()))
  }
}

extension SeededGenerator {
  mutating func uint16() -> UInt16 { UInt16(truncatingIfNeeded: next()) }
  mutating func uint8() -> UInt8 { UInt8(truncatingIfNeeded: next()) }
  mutating func bool() -> Bool { next() & 1 == 0 }
}
