// SPDX-License-Identifier: Apache-2.0

import Workloads

/// Finds the highest rates with zero and 0.5 % loss (RFC 2544, 26.1), following MLRsearch
/// (draft-ietf-bmwg-mlrsearch).
///
/// Both goals share all trials. Short trials narrow the interval, but only full trials establish a
/// lower bound. A load is classified by the majority of its trial time, so one stall is not
/// decisive.
///
/// The caller runs the trial in `next` and passes the result to `take`, which lets `inTurn`
/// interleave several searches.
struct RateSearch {
  /// The offered load and duration of a trial.
  struct TrialRequest: Equatable {
    /// Frames per second.
    var load: Double
    var seconds: Double
  }

  /// The result of a trial.
  struct Trial: Equatable {
    /// Frames offered.
    var sent: Int
    var seconds: Double
    var arrived: Int

    /// The offered rate in frames per second.
    var rate: Double { seconds > 0 ? Double(sent) / seconds : 0 }

    /// The loss ratio, clamped at 0 if duplicates arrive.
    var lostShare: Double { sent > 0 ? Double(max(0, sent - arrived)) / Double(sent) : 1 }
  }

  /// The permitted loss ratio.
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

    /// The target gap between the bounds, relative to the upper bound.
    var width: Double { isRough ? 4 * RateSearch.width : RateSearch.width }
  }

  private struct Record {
    let isFull: Bool
    let trial: Trial
    /// The trial's sequence number.
    let number: Int
  }

  private enum BoundKind { case lower, upper, undecided }

  /// The final gap between the bounds, relative to the upper bound.
  static let width: Double = 0.02
  /// The lowest load tried, as a fraction of the maximum.
  static let floor: Double = 0.01
  /// A short trial's duration, as a fraction of a full trial's.
  private static let shortShare: Double = 0.1
  /// The number of full trials that classify a load: MLRsearch's duration sum, at exceed ratio 0.5.
  private static let trialSum: Double = 3
  /// The trial limit, after which the search keeps its current bounds.
  private static let trialCountMax: Int = 150

  private let loadMax: Double
  private let seconds: Double
  private var records: [Double: [Record]] = [:]
  private(set) var trialCount: Int = 0
  /// The next trial to run, or nil when the search is complete.
  private(set) var next: TrialRequest?

  /// `loadMax` is in frames per second, and `seconds` is the duration of a full trial.
  init(loadMax: Double, seconds: Double) {
    (self.loadMax, self.seconds) = (loadMax, seconds)
    next = choose()
  }

  /// Runs several searches with interleaved trials, alternating which goes first.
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

  /// Records the result of the trial requested by `next`.
  mutating func take(_ trial: Trial) {
    guard let order = next else { return }
    records[order.load, default: []].append(
      Record(isFull: order.seconds == seconds, trial: trial, number: trialCount))
    trialCount += 1
    next = trialCount < Self.trialCountMax ? choose() : nil
  }

  /// Returns the highest rate that meets the goal, if any. This is the achieved rate, which is
  /// below the requested one if the generator was preempted.
  func rate(for goal: Goal) -> Double? {
    // A rate that meets a stricter goal also meets this one, despite noise at lower loads.
    Goal.allCases.filter { $0.rawValue <= goal.rawValue }.compactMap { goal in
      guard let lower = bounds(Target(goal: goal, isRough: false)).lower else { return nil }
      let good: [Record] = records[lower, default: []].filter { $0.isFull && meets($0, goal) }
      return SampleStatistics(good.map(\.trial.rate))?.median
    }.max()
  }

  private func meets(_ record: Record, _ goal: Goal) -> Bool {
    record.trial.lostShare <= goal.rawValue
  }

  /// MLRsearch's load classification, in units of a full trial.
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
    // Start from the short trials: the highest passing load, then the next one above it.
    let rough = Target(goal: target.goal, isRough: true)
    if let learnEvent = open.last(where: { classify($0, rough) == .lower }) ?? open.first {
      return learnEvent
    }
    guard let upper else { return loadMax }
    return lower.map { ($0 * upper).squareRoot() } ?? max(loadMin, upper * 0.7)
  }

  /// Whether the upper bound failed again after the lower bound's first full trial, which rules out
  /// transient noise.
  private func holds(_ upper: Double, after lower: Double, _ goal: Goal) -> Bool {
    guard let last = records[upper]?.last, let other = records[lower]?.first(where: \.isFull)
    else { return true }
    return last.number > other.number && !meets(last, goal)
  }
}
