// SPDX-License-Identifier: Apache-2.0

/// Looks for the highest rates without loss and with 0.5 % (RFC 2544, 26.1), as MLRsearch does
/// (draft-ietf-bmwg-mlrsearch).
///
/// Both goals share all trials. Short trials narrow the interval; only trials of full length make a
/// load a lower bound, and a load is judged by the larger part of its trials' time, so that one
/// stall of the machine decides nothing.
///
/// It asks for one trial after the other: `next` says which, `take` is told what came of it. So
/// searches on several sides can take turns (`inTurn`).
struct RateSearch {
  /// A trial to make.
  struct TrialRequest: Equatable {
    /// Frames in a second.
    var load: Double
    var seconds: Double
  }

  /// What a trial gave.
  struct Trial: Equatable {
    /// Frames offered, and in how many seconds.
    var sent: Int
    var seconds: Double
    /// Those that arrived.
    var arrived: Int

    /// Frames offered in a second.
    var rate: Double { seconds > 0 ? Double(sent) / seconds : 0 }

    /// The share that was lost, from 0 to 1; what arrives twice does not make up for it.
    var lostShare: Double { sent > 0 ? Double(max(0, sent - arrived)) / Double(sent) : 1 }
  }

  /// The share of frames that may be lost.
  enum Goal: Double, CaseIterable {
    /// The partial drop rate, PDR.
    case partialDrop = 0.005
    /// The no drop rate, NDR.
    case noDrop = 0
  }

  /// A goal at one stage of the search.
  private struct Target {
    let goal: Goal
    /// Whether short trials count as those of full length.
    let isRough: Bool

    /// How far apart the bounds may be in the end, as a share of the upper one.
    var width: Double { isRough ? 4 * RateSearch.width : RateSearch.width }
  }

  private struct Record {
    let isFull: Bool
    let trial: Trial
    /// Its place among all trials.
    let number: Int
  }

  private enum BoundKind { case lower, upper, undecided }

  /// How far apart the bounds may be at the end, as a share of the upper one.
  static let width: Double = 0.02
  /// Loads below this share of the highest are not looked at.
  static let floor: Double = 0.01
  /// The length of a short trial, as a share of a full one.
  private static let shortShare: Double = 0.1
  /// Full trials that a load is judged by: the draft's duration sum, at an exceed ratio of 0.5.
  private static let trialSum: Double = 3
  /// After so many the search ends with the bounds that it has.
  private static let trialCountMax: Int = 150

  private let loadMax: Double
  private let seconds: Double
  private var records: [Double: [Record]] = [:]
  private(set) var trialCount: Int = 0
  /// Nil if the search is over.
  private(set) var next: TrialRequest?

  /// Searches up to `loadMax` frames a second, with full trials of so many seconds.
  init(loadMax: Double, seconds: Double) {
    (self.loadMax, self.seconds) = (loadMax, seconds)
    next = choose()
  }

  /// Runs searches whose trials take turns; which side goes first changes from turn to turn.
  static func inTurn(
    _ searches: inout [RateSearch], _ trial: (_ side: Int, TrialRequest) throws -> Trial
  ) rethrows {
    var sides: [Int] = Array(searches.indices)
    while searches.contains(where: { $0.next != nil }) {
      for side in sides {
        if let order = searches[side].next { searches[side].take(try trial(side, order)) }
      }
      sides.reverse()
    }
  }

  /// Takes what came of the trial `next`.
  mutating func take(_ trial: Trial) {
    guard let order = next else { return }
    records[order.load, default: []].append(
      Record(isFull: order.seconds == seconds, trial: trial, number: trialCount))
    trialCount += 1
    next = trialCount < Self.trialCountMax ? choose() : nil
  }

  /// Frames in a second at which a goal is met; nil if at none.
  ///
  /// A generator that was kept from its core was slower than asked, and only what it did counts.
  func rate(for goal: Goal) -> Double? {
    // What meets a stricter goal meets this one, whatever noise did to loads below it.
    Goal.allCases.filter { $0.rawValue <= goal.rawValue }.compactMap { goal in
      guard let lower = bounds(Target(goal: goal, isRough: false)).lower else { return nil }
      let good: [Record] = records[lower, default: []].filter { $0.isFull && meets($0, goal) }
      return SampleStatistics(good.map(\.trial.rate))?.median
    }.max()
  }

  private func meets(_ record: Record, _ goal: Goal) -> Bool {
    record.trial.lostShare <= goal.rawValue
  }

  /// The draft's load classification, in units of a full trial.
  private func classify(_ load: Double, _ target: Target) -> BoundKind {
    var (good, bad, shortExcess): (Double, Double, Double) = (0, 0, 0)
    for record in records[load, default: []] {
      let isGood: Bool = meets(record, target.goal)
      if !record.isFull, !target.isRough {
        shortExcess += isGood ? -Self.shortShare : Self.shortShare
      } else if isGood {
        good += 1
      } else {
        bad += 1
      }
    }
    bad += max(0, shortExcess)
    let sum: Double = max(good + bad, target.isRough ? 1 : Self.trialSum)
    return bad > sum / 2 ? .upper : good >= sum / 2 ? .lower : .undecided
  }

  /// The least upper bound, and the greatest lower one below it.
  private func bounds(_ target: Target) -> (lower: Double?, upper: Double?) {
    let upper: Double? = records.keys.filter { classify($0, target) == .upper }.min()
    let below: [Double] = records.keys.filter { $0 < upper ?? .infinity }
    return (below.filter { classify($0, target) == .lower }.max(), upper)
  }

  private func choose() -> TrialRequest? {
    guard loadMax > 0 else { return nil }
    for isRough in [true, false] {
      // Once trials have full length, the rough bounds are of no more use.
      if isRough, records.values.joined().contains(where: \.isFull) { continue }
      for goal in Goal.allCases {
        guard let load = load(for: Target(goal: goal, isRough: isRough)) else { continue }
        return TrialRequest(load: load, seconds: isRough ? seconds * Self.shortShare : seconds)
      }
    }
    return nil
  }

  /// The load of the next trial; nil if the target is reached.
  private func load(for target: Target) -> Double? {
    let (lower, upper): (Double?, Double?) = bounds(target)
    let loadMin: Double = loadMax * Self.floor
    if upper == nil, lower == loadMax { return nil }
    if let upper, upper <= loadMin { return nil }
    if let lower, let upper, upper - lower <= target.width * upper {
      return target.isRough || holds(upper, after: lower, target.goal) ? nil : upper
    }
    let open: [Double] = records.keys.filter { $0 > lower ?? 0 && $0 < upper ?? .infinity }.sorted()
    if let begun = open.first(where: { records[$0]?.contains(where: \.isFull) == true }) {
      return begun
    }
    // What short trials have found: the best load that held, and then the next above it.
    let rough = Target(goal: target.goal, isRough: true)
    if let hint = open.last(where: { classify($0, rough) == .lower }) ?? open.first { return hint }
    guard let upper else { return loadMax }
    return lower.map { ($0 * upper).squareRoot() } ?? max(loadMin, upper * 0.7)
  }

  /// Whether an upper bound has lost too much once more, so that it was not a bad minute's.
  private func holds(_ upper: Double, after lower: Double, _ goal: Goal) -> Bool {
    guard let last = records[upper]?.last, let other = records[lower]?.first(where: \.isFull)
    else { return true }
    return last.number > other.number && !meets(last, goal)
  }
}
