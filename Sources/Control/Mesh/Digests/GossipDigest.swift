// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A hash of one item of a channel's state, the same on every host (docs/internals/wire.md).
///
/// It tells states apart that differ by accident. It does not stand up to a peer that lies, which
/// could as well say what it likes.
public struct GossipHash: Sendable, Equatable {
  /// The hash of what was added so far.
  public private(set) var value: UInt64 = 0

  /// The hash of nothing.
  public init() {}

  /// Adds a number, by the mixing function of SplitMix64.
  public mutating func add(_ number: UInt64) {
    var mixed: UInt64 = (value ^ number) &+ 0x9E37_79B9_7F4A_7C15
    mixed = (mixed ^ mixed >> 30) &* 0xBF58_476D_1CE4_E5B9
    mixed = (mixed ^ mixed >> 27) &* 0x94D0_49BB_1331_11EB
    value = mixed ^ mixed >> 31
  }

  /// Adds bytes, eight as one number, then the rest, then their count.
  @inlinable
  public mutating func add(bytes: some Sequence<UInt8>) {
    var (word, count): (UInt64, UInt64) = (0, 0)
    for byte in bytes {
      word = word << 8 | UInt64(byte)
      count += 1
      guard count & 7 == 0 else { continue }
      add(word)
      word = 0
    }
    add(word)
    add(count)
  }

  /// The bucket of a digest for the item that has this hash of its key.
  public var bucket: UInt8 { UInt8(truncatingIfNeeded: value) }
}

/// A channel's state in short: its items are in 256 buckets, and each bucket has the sum of their
/// hashes.
///
/// Two peers tell each other only the items of buckets in which they differ.
public struct GossipDigest: Sendable, Equatable {
  /// By bucket; 0 for an empty one.
  private(set) var sums = [UInt64](repeating: 0, count: 256)
  /// The sum of all buckets.
  private(set) var total: UInt64 = 0

  /// The digest of an empty state.
  public init() {}

  /// Adds an item.
  public mutating func insert(_ hash: UInt64, into bucket: UInt8) {
    sums[Int(bucket)] &+= hash
    total &+= hash
  }

  /// Takes an item out again.
  public mutating func remove(_ hash: UInt64, from bucket: UInt8) {
    insert(0 &- hash, into: bucket)
  }

  /// A digest in which each bucket that has items differs from that of every other peer: for an
  /// owner that has to hear its neighbours, even if they know the same.
  public func unlikeOthers(than peer: PeerName) -> GossipDigest {
    var digest: GossipDigest = self
    for bucket in UInt8.min...UInt8.max where sums[Int(bucket)] != 0 {
      digest.insert(peer.bits, into: bucket)
    }
    return digest
  }

  /// The buckets that have items here, and other ones there.
  func buckets(differingFrom other: GossipDigest) -> Set<UInt8> {
    Set(
      (UInt8.min...UInt8.max).filter { sums[Int($0)] != 0 && sums[Int($0)] != other.sums[Int($0)] })
  }
}
