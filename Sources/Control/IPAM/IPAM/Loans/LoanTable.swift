// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// The replicated map from addresses to their latest loan (docs/internals/loans.md).
///
/// Merging keeps the superior loan of each address, so the order of messages does not matter. An
/// ended loan is never deleted, but is joined with its neighbours.
struct LoanTable: Equatable, Sendable {
  struct Changes {
    var news: [Loan] = []
    /// The running loans that have ended without their borrowers' consent.
    var revoked: [Loan] = []
  }

  static let countMax: Int = 65_536
  /// The ended loans that keep their place in the order of reuse.
  private static let recentCount: Int = 16

  /// Sorted, disjoint and joined wherever possible, so that equal maps have equal entries.
  private(set) var loans: [Loan] = []
  private(set) var nextVersion: UInt64 = 1

  var running: [Loan] { loans.filter { $0.state == .running } }

  func loans(to borrower: PeerName) -> [Loan] { running.filter { $0.borrower == borrower } }

  /// Returns the parts of the loans that lie in the ranges.
  func loans(in ranges: [AddressRange]) -> [Loan] {
    ranges.flatMap { range in loans[indices(of: range)].map { $0.limited(to: range) } }
  }

  func borrower(of address: UInt32) -> PeerName? {
    loans[indices(of: AddressRange(single: address))].first { $0.state == .running }?.borrower
  }

  private func indices(of range: AddressRange) -> Range<Int> {
    guard !range.isEmpty else { return 0..<0 }
    let first: Int = loans.partitionPoint { $0.range.end <= range.start }
    return first..<loans.partitionPoint { $0.range.start < range.end }
  }

  /// Returns the loans that supersede any part of `stated`.
  func corrections(to stated: [Loan]) -> [Loan] {
    stated.flatMap { one in loans(in: [one.range]).filter { $0.supersedes(one) } }
  }

  /// A full table skips the loans that would enlarge it.
  @discardableResult
  mutating func merge(_ others: [Loan]) -> Changes {
    var changes = Changes()
    for other in others where !other.range.isEmpty {
      let known: [Loan] = loans(in: [other.range])
      for range in [other.range].subtracting(known.filter { !other.supersedes($0) }.ranges) {
        let (new, old): (Loan, [Loan]) = (other.limited(to: range), loans(in: [range]))
        guard write(new) else { continue }
        changes.news.append(new)
        changes.revoked += old.filter(new.revokes)
      }
    }
    return changes
  }

  private mutating func write(_ new: Loan) -> Bool {
    let covered: Range<Int> = indices(of: new.range)
    let around: Range<Int> = (covered.lowerBound - 1..<covered.upperBound + 1)
      .clamped(to: loans.indices)
    let before: [Loan] = loans[around].map { $0.limited(to: AddressRange(0, new.range.start)) }
    let after: [Loan] = loans[around].map { $0.limited(to: AddressRange(new.range.end, .max)) }
    var joined: [Loan] = []
    for loan in before + [new] + after where !loan.range.isEmpty {
      if let last = joined.last, loan.continues(last) {
        joined[joined.count - 1].range.end = loan.range.end
      } else {
        joined.append(loan)
      }
    }
    guard loans.count - around.count + joined.count <= Self.countMax else { return false }
    loans.replaceSubrange(around, with: joined)
    nextVersion = max(nextVersion, min(new.version, Loan.versionMax - 1) + 1)
    return true
  }

  /// Returns entries that each replace a run of older ended loans in `ranges`.
  func compaction(of ranges: [AddressRange]) -> [Loan] {
    let ended: [Loan] = loans(in: ranges).filter { $0.state != .running && !$0.isPinned }
    guard let limit = ended.map(\.version).sorted().dropLast(Self.recentCount).last else {
      return []
    }
    var runs: [Loan] = []
    for var loan in ended where loan.version <= limit {
      if let last = runs.last, last.range.end == loan.range.start {
        (loan.range.start, loan.version) = (last.range.start, max(loan.version, last.version))
        if last.state == .takenBack { loan.state = .takenBack }
        runs.removeLast()
      }
      runs.append(loan)
    }
    return runs
  }
}
