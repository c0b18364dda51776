// SPDX-License-Identifier: Apache-2.0

/// A cache of the payloads seen in the last gossip interval. It prevents loops on relayed channels
/// and avoids reparsing identical topology updates.
struct GossipDeduplicationCache: Sendable {
  /// The cache capacity; the oldest entries are evicted first.
  static let countMax = 4096

  // Hashes suffice: `Hasher` is seeded per process, so peers cannot craft collisions.
  private var hashes: Set<Int> = []
  private var order: [(hash: Int, seenAt: MeshInstant)] = []
  /// The index in `order` of the oldest entry that is still cached.
  private var oldest = 0

  var count: Int { hashes.count }

  /// Adds a payload. Returns false if it was seen within the last gossip interval.
  mutating func insert(_ payload: [UInt8], channel: String, now: MeshInstant) -> Bool {
    forget(before: now)
    let hash = Self.hash(payload, channel)
    guard hashes.insert(hash).inserted else { return false }
    order.append((hash, now))
    if hashes.count > Self.countMax { forgetFirst() }
    return true
  }

  /// Whether a payload was seen within the last gossip interval.
  mutating func contains(_ payload: [UInt8], channel: String, now: MeshInstant) -> Bool {
    forget(before: now)
    return hashes.contains(Self.hash(payload, channel))
  }

  /// Hashes eight bytes at a time, as payloads can be megabytes long.
  private static func hash(_ payload: [UInt8], _ channel: String) -> Int {
    var hasher = Hasher()
    hasher.combine(channel)
    hasher.combine(payload.count)
    var word: UInt64 = 0
    for (index, byte) in payload.enumerated() {
      word = word << 8 | UInt64(byte)
      if index & 7 == 7 { hasher.combine(word) }
    }
    hasher.combine(word)
    return hasher.finalize()
  }

  private mutating func forget(before now: MeshInstant) {
    while oldest < order.count, order[oldest].seenAt.duration(to: now) >= MeshTiming.gossip {
      forgetFirst()
    }
  }

  private mutating func forgetFirst() {
    hashes.remove(order[oldest].hash)
    oldest += 1
    if oldest > Self.countMax {
      order.removeFirst(oldest)
      oldest = 0
    }
  }
}
