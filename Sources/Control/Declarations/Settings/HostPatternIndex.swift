// SPDX-License-Identifier: Apache-2.0

/// Finds the patterns that overlap a given one, without a comparison to all of them.
///
/// Two patterns overlap only if the start of one begins with the start of the other, and likewise
/// their ends. A search looks up both, and goes through the shorter list.
struct HostPatternIndex {
  private struct Entry {
    let pattern: HostPattern
    let owner: Int
  }

  /// The entries by their starts, or by their reversed ends.
  private struct Side {
    private let key: (HostPattern) -> String
    private let keys: [String]
    /// In the order of `keys`, which is sorted.
    private let sorted: [Entry]
    private var names: [String: [Entry]] = [:]
    private var starred: [String: [Entry]] = [:]
    private let starredLengths: [Int]

    init(_ entries: [Entry], by key: @escaping (HostPattern) -> String) {
      self.key = key
      let keyed: [(key: String, entry: Entry)] = entries.map { (key($0.pattern), $0) }
      for (text, entry) in keyed {
        if entry.pattern.hasStar {
          starred[text, default: []].append(entry)
        } else {
          names[text, default: []].append(entry)
        }
      }
      starredLengths = Set(starred.keys.map(\.count)).sorted()
      // Only a pattern with a star searches this list.
      let ordered = starred.isEmpty ? [] : keyed.sorted { $0.key < $1.key }
      keys = ordered.map(\.key)
      sorted = ordered.map(\.entry)
    }

    func candidates(for pattern: HostPattern) -> [ArraySlice<Entry>] {
      let text: String = key(pattern)
      let length: Int = text.count
      let shorter: [ArraySlice<Entry>] = starredLengths.prefix { $0 <= length }.compactMap {
        starred[String(text.prefix($0))]?[...]
      }
      guard pattern.hasStar else { return shorter + [names[text, default: []][...]] }
      let first: Int = firstIndex { $0 >= text }
      let end: Int = firstIndex { $0 >= text && !$0.hasPrefix(text) }
      return shorter + [sorted[first..<max(first, end)]]
    }

    /// A binary search; `isPast` must hold for all keys from some point on.
    private func firstIndex(where isPast: (String) -> Bool) -> Int {
      var low: Int = 0
      var high: Int = keys.count
      while low < high {
        let middle: Int = (low + high) / 2
        if isPast(keys[middle]) { high = middle } else { low = middle + 1 }
      }
      return low
    }
  }

  private let lists: [[HostPattern]]
  private let starts: Side
  private let ends: Side

  init(_ lists: [[HostPattern]]) {
    self.lists = lists
    let entries: [Entry] = lists.enumerated().flatMap { owner, patterns in
      patterns.map { Entry(pattern: $0, owner: owner) }
    }
    starts = Side(entries) { String($0.start) }
    ends = Side(entries) { String($0.end.reversed()) }
  }

  /// Returns the position of a list that `isWanted`, and that overlaps the list at `position`.
  func overlap(with position: Int, where isWanted: (Int) -> Bool) -> Int? {
    for pattern in lists[position] {
      let byStart = starts.candidates(for: pattern)
      let byEnd = ends.candidates(for: pattern)
      let isStartRarer: Bool = byStart.map(\.count).reduce(0, +) <= byEnd.map(\.count).reduce(0, +)
      let found: Entry? = (isStartRarer ? byStart : byEnd).joined().first {
        isWanted($0.owner) && $0.pattern.overlaps(pattern)
      }
      if let found { return found.owner }
    }
    return nil
  }
}
