// SPDX-License-Identifier: Apache-2.0

/// A deadline for each key. Asking for the earliest one costs the same for any number of keys.
struct Deadlines<Key: Hashable & Comparable & Sendable>: Sendable {
  private var times: [Key: MeshInstant] = [:]
  private(set) var earliest: MeshInstant?
  /// The keys whose deadline is `earliest`. Only the departure of the last one needs a scan.
  private var earliestCount: Int = 0

  var count: Int { times.count }

  subscript(key: Key) -> MeshInstant? {
    get { times[key] }
    set {
      let former: MeshInstant? = times[key]
      guard former != newValue else { return }
      times[key] = newValue
      if former != nil, former == earliest { earliestCount -= 1 }
      if let newValue, newValue <= earliest ?? newValue {
        (earliest, earliestCount) = (newValue, newValue == earliest ? earliestCount + 1 : 1)
      } else if earliestCount == 0 {
        earliest = times.values.min()
        earliestCount = times.values.count { $0 == earliest }
      }
    }
  }

  /// The keys that are due, in order.
  func due(at now: MeshInstant) -> [Key] {
    earliest.isDue(now) ? times.compactMap { $1 <= now ? $0 : nil }.sorted() : []
  }
}
