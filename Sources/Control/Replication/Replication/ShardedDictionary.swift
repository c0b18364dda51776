// SPDX-License-Identifier: Apache-2.0

/// A dictionary split into 256 copy-on-write shards. Iteration yields the values, unordered.
///
/// Components retain the previous cluster view, so a plain dictionary would be copied and compared
/// in full on every change. Here both operations touch only one shard.
package struct ShardedDictionary<Key: Hashable & Sendable, Value: Equatable & Sendable>: Equatable,
  Sendable,
  Sequence
{
  private static var shardCount: Int { 256 }

  private var shards: [[Key: Value]] = Array(repeating: [:], count: Self.shardCount)
  package private(set) var count: Int = 0

  package init() {}

  /// Assigning an equal value does not copy the shard.
  package subscript(key: Key) -> Value? {
    get { shards[Self.shard(of: key)][key] }
    set {
      let shard: Int = Self.shard(of: key)
      let old: Value? = shards[shard][key]
      guard old != newValue else { return }
      count += (newValue == nil ? 0 : 1) - (old == nil ? 0 : 1)
      shards[shard][key] = newValue
    }
  }

  package var keys: [Key] { shards.flatMap(\.keys) }

  /// Returns the keys added, changed or removed since `old`, unordered.
  package func changes(since old: ShardedDictionary) -> [Key] {
    guard shards != old.shards else { return [] }
    var keys: [Key] = []
    // Shards that share storage compare equal in constant time.
    for (now, before) in zip(shards, old.shards) where now != before {
      for (key, value) in now where before[key] != value { keys.append(key) }
      for key in before.keys where now[key] == nil { keys.append(key) }
    }
    return keys
  }

  package func makeIterator() -> FlattenSequence<[Dictionary<Key, Value>.Values]>.Iterator {
    shards.map(\.values).joined().makeIterator()
  }

  private static func shard(of key: Key) -> Int { key.hashValue & (shardCount - 1) }
}

extension ShardedDictionary where Key: Comparable {
  /// The values, sorted by key.
  package var sorted: [Value] { shards.joined().sorted { $0.key < $1.key }.map(\.value) }
}
