// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet
internal import Mesh

/// The digests of the channels about names, and what of the state their buckets stand for.
///
/// The names of one host are in one bucket, as they come and go together. A host's rules of
/// balancing are one item.
struct NameDigests {
  /// That of names as it was last, with what it was made of.
  private var last: (changeCount: UInt64, minute: Int64, digest: GossipDigest)?

  /// The digest of a channel; `wallClock` is in seconds since 1970.
  mutating func digest(
    of channel: NameChannel, in registry: NameRegistry, wallClock: Int64
  ) -> GossipDigest {
    var digest: GossipDigest = GossipDigest()
    guard channel == .names else {
      for hash in registry.state(of: channel, wallClock: wallClock).map(Self.hash(of:)) {
        digest.insert(hash.value, into: hash.bucket)
      }
      return digest
    }
    let minute: Int64 = wallClock / 60
    if let last, last.changeCount == registry.changeCount, last.minute == minute {
      return last.digest
    }
    // Each host forgets a removal at another second; all stop counting it at the same, before that.
    let oldest: Int64 = (minute + 1) * 60 - NameRegistry.tombstoneTime
    for entry in registry.unorderedEntries where entry.isLive || entry.tombstone >= oldest {
      digest.insert(Self.hash(of: entry).value, into: Self.bucket(of: entry.origin))
    }
    last = (registry.changeCount, minute, digest)
    return digest
  }

  /// What an audience lacks of a channel, as messages.
  static func state(
    of channel: NameChannel, in registry: NameRegistry, for audience: GossipAudience,
    wallClock: Int64
  ) -> [[UInt8]] {
    guard channel == .names else {
      return registry.state(of: channel, wallClock: wallClock)
        .filter { audience.lacks(hash(of: $0).bucket) }
    }
    return registry.names(ofHosts: { audience.lacks(bucket(of: $0)) }, wallClock: wallClock)
  }

  private static func bucket(of host: PeerName) -> UInt8 {
    var hash: GossipHash = GossipHash()
    hash.add(host.bits)
    return hash.bucket
  }

  private static func hash(of payload: [UInt8]) -> GossipHash {
    var hash: GossipHash = GossipHash()
    hash.add(bytes: payload)
    return hash
  }

  /// Names that differ in case alone are one entry.
  private static func hash(of entry: NameEntry) -> GossipHash {
    var hash: GossipHash = GossipHash()
    hash.add(bytes: entry.hostname.utf8.lazy.map { 65...90 ~= $0 ? $0 + 32 : $0 })
    hash.add(bytes: entry.container.utf8)
    hash.add(entry.origin.bits)
    hash.add(UInt64(entry.address.bits))
    hash.add(UInt64(truncatingIfNeeded: entry.version))
    hash.add(UInt64(truncatingIfNeeded: entry.tombstone))
    return hash
  }
}
