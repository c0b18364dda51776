// SPDX-License-Identifier: Apache-2.0

/// Tracks the tombstones of deleted policies and services.
///
/// Tombstones have their own quota and are evicted oldest first. They age with weftd's running
/// time, independently of wall clocks.
struct Tombstones {
  /// The quota in bytes, as counted by `ReplicatedRecord.size`.
  static let sizeMax: Int = 2 << 20
  /// The retention time in seconds.
  static let ageMax: Int = 90 * 86_400

  private struct Entry {
    /// The record's approximate size in bytes.
    let size: Int
    /// The deletion time on `clock`.
    let time: Int
    /// The insertion sequence number.
    let number: Int
  }

  /// Seconds for which weftd has run with this store.
  var clock: Int = 0
  private var entries: [String: Entry] = [:]
  /// The total size of `entries` in bytes.
  private var size: Int = 0
  private var lastSequenceNumber: Int = 0
  /// The deletion time of the newest tombstone evicted for lack of space.
  private var horizon: Int?

  var isEmpty: Bool { entries.isEmpty }

  /// Whether tombstones may have been evicted, so that hosts may hold different sets.
  ///
  /// The threshold is below the level that `takeSurplus` leaves, so all hosts agree on this value.
  var isCrowded: Bool { size > Self.sizeMax / 4 * 3 }

  mutating func add(_ key: String, size: Int, at time: Int) {
    remove(key)
    lastSequenceNumber += 1
    entries[key] = Entry(size: size, time: time, number: lastSequenceNumber)
    self.size += size
  }

  mutating func remove(_ key: String) { size -= entries.removeValue(forKey: key)?.size ?? 0 }

  /// Whether to accept a received tombstone of `age` seconds (nil if unknown).
  ///
  /// Prevents evicted tombstones from being relearned endlessly from peers.
  func wants(age: Int?) -> Bool {
    guard let age else { return horizon == nil }
    return age < Self.ageMax && horizon.map { clock - age > $0 } ?? true
  }

  /// Returns a tombstone's age in seconds, rounded up by at most an hour so that ages can be
  /// grouped.
  func age(of key: String) -> Int? {
    guard let entry = entries[key] else { return nil }
    let exact: Int = max(0, clock - entry.time)
    let step: Int = min(3600, max(1, (1 << (Int.bitWidth - exact.leadingZeroBitCount)) / 32))
    return (exact + step - 1) / step * step
  }

  var expired: [String] { entries.filter { clock - $1.time >= Self.ageMax }.keys.sorted() }

  /// Evicts the oldest tombstones when over quota and returns their keys. Frees an eighth of the
  /// quota to amortise the sort.
  mutating func takeSurplus() -> [String] {
    guard size > Self.sizeMax else { return [] }
    var keys: [String] = []
    let all = entries.sorted { ($0.value.time, $0.value.number) < ($1.value.time, $1.value.number) }
    for (key, entry) in all where size > Self.sizeMax / 8 * 7 {
      remove(key)
      keys.append(key)
      horizon = max(horizon ?? .min, entry.time)
    }
    return keys
  }
}
