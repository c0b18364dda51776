// SPDX-License-Identifier: Apache-2.0

/// Which removals of policies and services are remembered (tombstones), and how old they are.
///
/// They have room of their own, in which the oldest goes first. They age by the seconds for which
/// weftd has run, so no wall clock has a say in it.
struct Tombstones {
  /// Bytes of all, as `ReplicatedRecord.size` counts them.
  static let sizeMax: Int = 2 << 20
  /// Seconds for which one is remembered.
  static let ageMax: Int = 90 * 86_400

  private struct Entry {
    let size: Int
    /// When it was made, by `clock`.
    let time: Int
    /// Counts them in the order in which they came.
    let number: Int
  }

  /// Seconds for which weftd has run with this store.
  var clock: Int = 0
  private var entries: [String: Entry] = [:]
  private var size: Int = 0
  private var lastNumber: Int = 0
  /// When the youngest was made that went for want of room.
  private var horizon: Int?

  /// Whether none is remembered.
  var isEmpty: Bool { entries.isEmpty }

  /// Whether some may have gone for want of room: then no two hosts need have the same ones.
  ///
  /// It is less than `takeSurplus` leaves, so all hosts come to the same answer.
  var isCrowded: Bool { size > Self.sizeMax / 4 * 3 }

  /// Remembers one that was made at a time of `clock`.
  mutating func add(_ key: String, size: Int, at time: Int) {
    remove(key)
    lastNumber += 1
    entries[key] = Entry(size: size, time: time, number: lastNumber)
    self.size += size
  }

  /// Forgets one.
  mutating func remove(_ key: String) { size -= entries.removeValue(forKey: key)?.size ?? 0 }

  /// Whether one of an age in seconds is worth its room; nil is an age that nobody tells.
  ///
  /// Else what was forgotten would come back from those who have not forgotten it yet, for ever.
  func wants(age: Int?) -> Bool {
    guard let age else { return horizon == nil }
    return age < Self.ageMax && horizon.map { clock - age > $0 } ?? true
  }

  /// The age of one in seconds, rounded up by an hour at most, so that many have the same.
  func age(of key: String) -> Int? {
    guard let entry = entries[key] else { return nil }
    let exact: Int = max(0, clock - entry.time)
    let step: Int = min(3600, max(1, (1 << (Int.bitWidth - exact.leadingZeroBitCount)) / 32))
    return (exact + step - 1) / step * step
  }

  /// The keys of those whose time is over.
  var expired: [String] { entries.filter { clock - $1.time >= Self.ageMax }.keys.sorted() }

  /// The keys of the oldest if there are too many; an eighth of the room at once, for one sort.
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
