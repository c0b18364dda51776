// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// Decides how many workers are active, and which buckets and polled queues each has
/// (docs/internals/workers.md). A pure state machine.
struct WorkerScaler {
  /// What a polled queue has done during one interval.
  struct Queue {
    var worker: Int
    /// Its part of the worker's load, from 0 to 1. What the queues leave is the punt path's.
    var share: Double
    var isMovable: Bool = true
    /// False if the queue has only sent.
    var hasReceived: Bool = true
    /// The index of the queue to which its frames went. On another worker, each costs two copies.
    var partner: Int?
    var isPartnerSteady: Bool = false
  }

  /// What the active workers have done during one interval.
  struct Sample {
    var seconds: Double
    /// Each worker's utilisation, from 0 to 1.
    var loads: [Double]
    /// Each bucket's work, in any unit.
    var work: [UInt64]
    var hasLongBacklog: Bool = false
    var queues: [Queue] = []
    /// So many workers stay, whatever their load.
    var countMin: Int = 1
  }

  /// The workers `0..<count` are active. No worker both loses and gains buckets in one change.
  struct Assignment: Equatable {
    var count: Int = 1
    var owners: [Int] = Array(repeating: 0, count: PuntSteering.bucketCount)
    /// In a proposal, the worker for each of the sample's queues.
    var queueOwners: [Int] = []
  }

  /// A worker with this load gives work away, if a worker also had it in the last half second.
  static let busyLoad: Double = 0.8
  /// The load up to which a worker takes work although another worker could start.
  static let spareLoad: Double = 0.25
  /// The least relief that justifies a move. A single stream's acknowledgements are below it.
  static let reliefMin: Double = 0.12
  /// The highest load that merging two workers may produce.
  private static let mergedLoadMax: Double = 0.5
  /// Each move must wait for the donors' backlogs. While those are long, one move starts up to so
  /// many workers.
  private static let leapCount: Int = 8
  private static let quietSecondsMin: Double = 10
  /// How long partners stay apart after the load has separated them.
  private static let separationSeconds: Double = 60

  private(set) var assignment = Assignment()
  private var secondsSinceBusy: Double = .infinity
  private var secondsSinceChange: Double = 0
  private var secondsSinceSeparation: Double = .infinity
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
    secondsSinceChange += sample.seconds
    secondsSinceSeparation += sample.seconds
    if wasBusy, let next = uniting(sample) ?? relieving(sample, ceiling: ceiling) { return next }
    let counts: Range<Int> = min(sample.countMin, assignment.count)..<assignment.count
    guard let needed: Int = counts.first(where: { merging(into: $0, sample) != nil }) else {
      quiet = (0, 0)
      return nil
    }
    quiet = (quiet.seconds + sample.seconds, max(quiet.count, needed))
    return quiet.seconds >= Self.quietSecondsMin ? merging(into: quiet.count, sample) : nil
  }

  /// Records that a proposal has taken effect.
  mutating func adopt(_ next: Assignment) {
    assignment = Assignment(count: next.count, owners: next.owners)
    meanLoads = []
    secondsSinceChange = 0
    quiet = (0, 0)
  }

  /// Pairs each busy worker with a spare or a new one, and balances each pair.
  private mutating func relieving(_ sample: Sample, ceiling: Int) -> Assignment? {
    let byLoad: [Int] = sample.loads.indices.sorted { sample.loads[$0] > sample.loads[$1] }
    var others: [Int] = byLoad.filter { sample.loads[$0] < Self.busyLoad }
    var division = WorkDivision(assignment, sample)
    var halves: [Int] = []
    for donor in byLoad.dropLast(others.count) {
      let count: Int = division.assignment.count
      let leastLoad: Double = others.last.map { sample.loads[$0] } ?? 1
      let startsWorker: Bool = leastLoad > Self.spareLoad && count < ceiling
      guard let recipient: Int = startsWorker ? count : others.last,
        division.split(
          donor, with: recipient, loads: (sample.loads[donor], startsWorker ? 0 : leastLoad))
          || separate(donor, with: recipient, in: &division)
      else { continue }
      if startsWorker { halves += [donor, recipient] } else { others.removeLast() }
    }
    let leapCount: Int = sample.hasLongBacklog ? min(Self.leapCount, ceiling) : 0
    while division.assignment.count < leapCount, !halves.isEmpty {
      let half: Int = halves.removeFirst()
      let recipient: Int = division.assignment.count
      if division.split(half, with: recipient, loads: (1, 0)) { halves += [half, recipient] }
    }
    return division.proposal
  }

  /// Separates partners, but only if the loads of a whole second call for that.
  private mutating func separate(
    _ donor: Int, with recipient: Int, in division: inout WorkDivision
  ) -> Bool {
    let recipientLoad: Double = recipient < meanLoads.count ? meanLoads[recipient] : 0
    guard secondsSinceChange >= 1, meanLoads[donor] >= Self.busyLoad,
      division.separate(donor, with: recipient, loads: (meanLoads[donor], recipientLoad))
    else { return false }
    secondsSinceSeparation = 0
    return true
  }

  /// Brings the partners of busy workers' queues to those workers.
  private func uniting(_ sample: Sample) -> Assignment? {
    guard secondsSinceSeparation >= Self.separationSeconds else { return nil }
    var division = WorkDivision(assignment, sample)
    for (index, queue) in sample.queues.enumerated()
    where queue.isPartnerSteady && sample.loads[queue.worker] >= Self.busyLoad {
      division.fetchPartner(of: index)
    }
    return division.proposal
  }

  /// Gives all work to the first `count` workers, unless one would get too much.
  private func merging(into count: Int, _ sample: Sample) -> Assignment? {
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
    return Assignment(
      count: count, owners: assignment.owners.map { successors[$0] },
      queueOwners: sample.queues.map { successors[$0.worker] })
  }
}

extension WorkerScaler.Assignment {
  /// Returns an arbitrary assignment, with another count if possible, for
  /// `Engine.Options.isChurning`.
  func churned(step: Int, counts: ClosedRange<Int>, queues: [WorkerScaler.Queue] = []) -> Self {
    let offset: Int = count - counts.lowerBound + 1 + step % 7 % max(counts.count - 1, 1)
    let next: Int = counts.lowerBound + offset % counts.count
    let moved: [Int] = owners.enumerated().map { bucket, owner in
      let drawn: Int = (bucket + step) % next
      return owner >= next || drawn >= count ? drawn : owner
    }
    let queueOwners: [Int] = queues.enumerated().map { index, queue in
      queue.isMovable ? (queue.worker + 1 + (index + step) % max(next - 1, 1)) % next : queue.worker
    }
    return Self(count: next, owners: moved, queueOwners: queueOwners)
  }
}
