// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A deterministic hash of one item of gossip state (docs/internals/wire.md). It is not
/// cryptographic, since a malicious peer could send arbitrary state anyway.
public struct GossipHash: Sendable, Equatable {
  public private(set) var value: UInt64 = 0

  public init() {}

  /// Mixes in a number with the SplitMix64 finaliser.
  public mutating func add(_ number: UInt64) {
    var mixed: UInt64 = (value ^ number) &+ 0x9E37_79B9_7F4A_7C15
    mixed = (mixed ^ mixed >> 30) &* 0xBF58_476D_1CE4_E5B9
    mixed = (mixed ^ mixed >> 27) &* 0x94D0_49BB_1331_11EB
    value = mixed ^ mixed >> 31
  }

  /// Mixes in bytes as big-endian 64-bit words, followed by the length.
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

  /// The digest bucket of an item whose key has this hash.
  public var bucket: UInt8 { UInt8(truncatingIfNeeded: value) }
}

/// A summary of a gossip channel's state: the sum of item hashes in each of 256 buckets. Peers
/// exchange only the items of buckets that differ.
public struct GossipDigest: Sendable, Equatable {
  /// The sum of item hashes in each bucket; 0 if empty.
  private(set) var sums = [UInt64](repeating: 0, count: 256)
  /// The sum of all buckets.
  private(set) var total: UInt64 = 0

  public init() {}

  public mutating func insert(_ hash: UInt64, into bucket: UInt8) {
    sums[Int(bucket)] &+= hash
    total &+= hash
  }

  public mutating func remove(_ hash: UInt64, from bucket: UInt8) {
    insert(0 &- hash, into: bucket)
  }

  /// Returns the digest salted with a peer name, which forces an exchange even with neighbours that
  /// have the same state.
  public func salted(than peer: PeerName) -> GossipDigest {
    var digest: GossipDigest = self
    for bucket in UInt8.min...UInt8.max where sums[Int(bucket)] != 0 {
      digest.insert(peer.bits, into: bucket)
    }
    return digest
  }

  /// Returns the non-empty buckets whose sums differ from `other`'s.
  func buckets(differingFrom other: GossipDigest) -> Set<UInt8> {
    Set(
      (UInt8.min...UInt8.max).filter { sums[Int($0)] != 0 && sums[Int($0)] != other.sums[Int($0)] })
  }
}
