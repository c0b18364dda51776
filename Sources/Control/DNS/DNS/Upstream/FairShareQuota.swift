// SPDX-License-Identifier: Apache-2.0

/// A shared pool of slots in which each owner may hold as many as remain free (dynamic thresholds).
///
/// With n greedy owners each gets 1/(n + 1) of the pool, which leaves capacity for a new owner
/// without evictions.
public struct FairShareQuota<Owner: Hashable & Sendable>: Sendable {
  private var freeCount: Int
  private var heldCounts: [Owner: Int] = [:]

  public init(count: Int) { freeCount = count }

  /// Acquires a slot. Returns false if the owner's quota is exhausted.
  public mutating func take(for owner: Owner) -> Bool {
    guard heldCounts[owner, default: 0] < freeCount else { return false }
    heldCounts[owner, default: 0] += 1
    freeCount -= 1
    return true
  }

  /// Releases one of the owner's slots, if it has any.
  public mutating func release(of owner: Owner) {
    guard let count = heldCounts[owner] else { return }
    heldCounts[owner] = count > 1 ? count - 1 : nil
    freeCount += 1
  }

  public func isHolding(_ owner: Owner) -> Bool { heldCounts[owner] != nil }
}
