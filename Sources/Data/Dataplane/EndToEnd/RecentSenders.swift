// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// A direct-mapped cache of the source MAC addresses of relayed frames.
///
/// A reply is often faster than MAC learning. Flooding that reply would give the relay a copy.
struct RecentSenders: ~Copyable {
  private struct Entry: BitwiseCopyable {
    var address: UInt64 = 0
    var origin = Location(bits: 0)
    /// The first snapshot generation in which the entry is invalid.
    var end: UInt64 = 0
  }

  private var entries = [64 of Entry](repeating: Entry())

  /// The entry outlasts one further snapshot, which may precede the learning event. An endpoint
  /// index is not reused that soon.
  @inline(__always)
  mutating func record(_ address: UInt64, at origin: Location, in generation: UInt64) {
    entries[Self.slot(of: address)] = Entry(address: address, origin: origin, end: generation &+ 2)
  }

  @inline(__always)
  mutating func origin(of address: UInt64, in generation: UInt64) -> Location? {
    let entry: Entry = entries[Self.slot(of: address)]
    return entry.address == address && generation < entry.end ? entry.origin : nil
  }

  @inline(__always)
  private static func slot(of address: UInt64) -> Int {
    Int(truncatingIfNeeded: (address &* 0x9E37_79B9_7F4A_7C15) >> 58)
  }
}
