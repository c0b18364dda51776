// SPDX-License-Identifier: Apache-2.0

/// A dictionary whose copies share what neither has changed, as a sequence of its values.
///
/// Parts keep the last view of the cluster, so a change to a plain dictionary would copy all of
/// it, and finding the change would compare all of it. Here both take one of 256 shards.
package struct ShardedDictionary<Key: Hashable & Sendable, Value: Equatable & Sendable>: Equatable,
  Sendable,
  Sequence
{
  private static var shardCount: Int { 256 }

  private var shards: [[Key: Value]] = Array(repeating: [:], count: Self.shardCount)
  /// Values in all.
  package private(set) var count: Int = 0

  /// Storing the value that is there changes nothing.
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

  /// In no order.
  package var keys: [Key] { shards.flatMap(\.keys) }

  /// The keys whose values are not those of an earlier copy, in no order.
  func changes(since old: ShardedDictionary) -> [Key] {
    var keys: [Key] = []
    // Dictionaries with the same storage are equal without a look at it.
    for (now, before) in zip(shards, old.shards) where now != before {
      for (key, value) in now where before[key] != value { keys.append(key) }
      for key in before.keys where now[key] == nil { keys.append(key) }
    }
    return keys
  }

  /// Goes through the values in no order.
  package func makeIterator() -> FlattenSequence<[Dictionary<Key, Value>.Values]>.Iterator {
    shards.map(\.values).joined().makeIterator()
  }

  private static func shard(of key: Key) -> Int { key.hashValue & (shardCount - 1) }
}

extension ShardedDictionary where Key: Comparable {
  /// The values in the order of their keys.
  package var sorted: [Value] { shards.joined().sorted { $0.key < $1.key }.map(\.value) }
}
