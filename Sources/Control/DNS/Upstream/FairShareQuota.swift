// SPDX-License-Identifier: Apache-2.0

/// Places that several owners share: each may have as many as are still free.
///
/// So one alone gets half of them, and n that want all get 1/(n + 1) each: there is room for
/// whoever comes next, and nothing has to be taken away (dynamic thresholds).
public struct FairShareQuota<Owner: Hashable & Sendable>: Sendable {
  private var freeCount: Int
  private var held: [Owner: Int] = [:]

  /// So many places, all free.
  public init(count: Int) { freeCount = count }

  /// Gives an owner a place; false if its share is used up.
  public mutating func take(for owner: Owner) -> Bool {
    guard held[owner, default: 0] < freeCount else { return false }
    held[owner, default: 0] += 1
    freeCount -= 1
    return true
  }

  /// Takes back a place, if the owner has one.
  public mutating func release(of owner: Owner) {
    guard let count = held[owner] else { return }
    held[owner] = count > 1 ? count - 1 : nil
    freeCount += 1
  }

  /// Whether an owner has any place.
  public func isHolding(_ owner: Owner) -> Bool { held[owner] != nil }
}
