// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// Decides how many workers are active and which buckets each has (docs/internals/workers.md).
/// A pure state machine.
struct WorkerScaler {
  /// What the active workers have done during one interval.
  struct Sample {
    var seconds: Double
    /// Each worker's utilisation, from 0 to 1.
    var loads: [Double]
    /// Each bucket's work, in any unit.
    var work: [UInt64]
    var hasLongBacklog: Bool = false
  }

  /// The workers `0..<count` are active. No worker both loses and gains buckets in one change.
  struct Assignment: Equatable {
    var count: Int = 1
    var owners: [Int] = Array(repeating: 0, count: PuntSteering.bucketCount)
  }

  /// A worker with this load gives buckets away, if a worker also had it in the last half second.
  static let busyLoad: Double = 0.8
  /// The load up to which a worker takes buckets although another worker could start.
  static let spareLoad: Double = 0.25
  /// The least relief that justifies a move. A single stream's acknowledgements are below it.
  fileprivate static let reliefMin: Double = 0.12
  /// The highest load that merging two workers may produce.
  private static let mergedLoadMax: Double = 0.5
  /// Each move must wait for the donors' backlogs. While those are long, one move starts up to so
  /// many workers.
  private static let leapCount: Int = 8
  private static let quietSecondsMin: Double = 10

  private(set) var assignment = Assignment()
  private var secondsSinceBusy: Double = .infinity
  /// The loads, averaged over about a second.
  private var meanLoads: [Double] = []
  /// How long fewer workers would have sufficed, and the most that were needed in that time.
  private var quiet: (seconds: Double, count: Int) = (0, 0)

  /// Returns a better assignment with at most `ceiling` workers, if there is one.
  mutating func propose(after sample: Sample, ceiling: Int) -> Assignment? {
    let weight: Double = min(sample.seconds, 1)
    meanLoads =
      meanLoads.isEmpty
      ? sample.loads : zip(meanLoads, sample.loads).map { $0 + ($1 - $0) * weight }
    let wasBusy: Bool = secondsSinceBusy < 0.5
    secondsSinceBusy =
      sample.loads.contains { $0 >= Self.busyLoad } ? 0 : secondsSinceBusy + sample.seconds
    if wasBusy, let next = relieving(sample, ceiling: ceiling) { return next }
    guard let needed: Int = (1..<assignment.count).first(where: { merging(into: $0) != nil }) else {
      quiet = (0, 0)
      return nil
    }
    quiet = (quiet.seconds + sample.seconds, max(quiet.count, needed))
    return quiet.seconds >= Self.quietSecondsMin ? merging(into: quiet.count) : nil
  }

  /// Records that a proposal has taken effect.
  mutating func adopt(_ next: Assignment) { (assignment, meanLoads, quiet) = (next, [], (0, 0)) }

  /// Pairs each busy worker with a spare or a new one, and balances each pair.
  private func relieving(_ sample: Sample, ceiling: Int) -> Assignment? {
    let byLoad: [Int] = sample.loads.indices.sorted { sample.loads[$0] > sample.loads[$1] }
    var others: [Int] = byLoad.filter { sample.loads[$0] < Self.busyLoad }
    var next: Assignment = assignment
    var halves: [Int] = []
    for donor in byLoad.dropLast(others.count) {
      let leastLoad: Double = others.last.map { sample.loads[$0] } ?? 1
      let startsWorker: Bool = leastLoad > Self.spareLoad && next.count < ceiling
      guard let recipient: Int = startsWorker ? next.count : others.last,
        let moved: [Int] = next.split(
          donor, loads: (sample.loads[donor], startsWorker ? 0 : leastLoad), work: sample.work)
      else { continue }
      for bucket in moved { next.owners[bucket] = recipient }
      if startsWorker {
        (halves, next.count) = (halves + [donor, recipient], next.count + 1)
      } else {
        others.removeLast()
      }
    }
    while sample.hasLongBacklog, next.count < min(Self.leapCount, ceiling), !halves.isEmpty {
      let half: Int = halves.removeFirst()
      guard let moved: [Int] = next.split(half, loads: (1, 0), work: sample.work) else { continue }
      for bucket in moved { next.owners[bucket] = next.count }
      (halves, next.count) = (halves + [half, next.count], next.count + 1)
    }
    return next == assignment ? nil : next
  }

  /// Gives all buckets to the first `count` workers, unless one would get too much.
  private func merging(into count: Int) -> Assignment? {
    var loads = Array(meanLoads.prefix(count))
    // Beyond the limit, a worker may only get a negligible total besides its largest part.
    var largest: [Double] = loads
    var successors = Array(meanLoads.indices)
    for worker in meanLoads.indices.dropFirst(count) {
      guard let least: Int = loads.indices.min(by: { loads[$0] < loads[$1] }) else { return nil }
      loads[least] += meanLoads[worker]
      largest[least] = max(largest[least], meanLoads[worker])
      guard loads[least] <= max(Self.mergedLoadMax, largest[least] + Self.reliefMin / 2) else {
        return nil
      }
      successors[worker] = least
    }
    return Assignment(count: count, owners: assignment.owners.map { successors[$0] })
  }
}

extension WorkerScaler.Assignment {
  /// Returns the buckets that a worker should give away, or nil if that would hardly relieve it.
  fileprivate func split(
    _ donor: Int, loads: (donor: Double, recipient: Double), work: [UInt64]
  ) -> [Int]? {
    let buckets: [Int] = owners.indices.filter { owners[$0] == donor }
    let total: Double = buckets.reduce(0) { $0 + Double(work[$1]) }
    guard total > 0 else { return nil }
    var (kept, given): (Double, Double) = (0, loads.recipient)
    var moved: [Int] = []
    for (rank, bucket) in buckets.sorted(by: { work[$0] > work[$1] }).enumerated() {
      let load: Double = loads.donor * Double(work[bucket]) / total
      // Unused buckets are divided too, for the flows that start later.
      if load > 0 ? given < kept : rank % 2 == 1 {
        given += load
        moved.append(bucket)
      } else {
        kept += load
      }
    }
    return max(kept, given) <= loads.donor - WorkerScaler.reliefMin ? moved : nil
  }

  /// Returns an arbitrary assignment with another count, for `Engine.Scaling.isChurning`.
  func churned(step: Int, ceiling: Int) -> Self {
    let next: Int = (count + step % 7 % max(ceiling - 1, 1)) % ceiling + 1
    let moved: [Int] = owners.enumerated().map { bucket, owner in
      let drawn: Int = (bucket + step) % next
      return owner >= next || drawn >= count ? drawn : owner
    }
    return Self(count: next, owners: moved)
  }
}
