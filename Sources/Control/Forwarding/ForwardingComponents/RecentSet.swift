// SPDX-License-Identifier: Apache-2.0

/// A set whose members outlast their use by 10 to 20 minutes, so that containers that come and go
/// rarely change it.
struct RecentSet<Member: Hashable> {
  private var current: Set<Member> = []
  private var earlier: Set<Member> = []
  private var minutes: Int = 0

  /// Returns `used` with the recent members, or alone if those would exceed `countMax`.
  mutating func members(with used: Set<Member>, countMax: Int) -> Set<Member> {
    current.formUnion(used)
    let all: Set<Member> = current.union(earlier)
    guard all.count > countMax else { return all }
    (current, earlier) = (used, [])
    return used
  }

  /// Call once a minute. Returns whether members may have ended.
  mutating func tick() -> Bool {
    minutes += 1
    guard minutes.isMultiple(of: 10) else { return false }
    (current, earlier) = ([], current)
    return true
  }
}
