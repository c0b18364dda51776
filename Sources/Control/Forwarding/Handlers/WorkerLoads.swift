// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Forwarding

/// Each worker's utilisation and queueing delays between the last two samples, a second apart.
struct WorkerLoads {
  /// A worker is overloaded if it is this busy while frames are lost. TCP loses far fewer frames
  /// when it fills a worker.
  private static let busyPercent: Double = 75
  private static let lostPercentMin: UInt64 = 5
  /// An overload is a problem while it has occurred in so many of the last 16 samples.
  private static let overloadCountMin: Int = 5

  private var earlier: [WorkerStatus] = []
  private var later: [WorkerStatus] = []
  /// The frames lost before the workers at the last sample; nil if no worker was busy.
  private var lostCount: UInt64?
  /// One bit for each recent sample, set if a worker was overloaded.
  private var overloads: UInt16 = 0
  /// The seconds for which `floodLimited` drops are still reported.
  private var floodSecondsLeft: Int = 0
  private var lastOverload: (workers: [Int], lostPercent: UInt64) = ([], 0)

  /// `countLost` is called only while a worker is busy, since it has to ask every port.
  mutating func measure(_ workers: [WorkerStatus], countLost: () -> UInt64) {
    (earlier, later) = (later + workers.dropFirst(later.count), workers)
    let limited: Int = WorkerCounter.index(of: .floodLimited)
    let hasLimited: Bool = workers.indices.contains { increase(of: limited, at: $0) > 0 }
    floodSecondsLeft = hasLimited ? 60 : max(0, floodSecondsLeft - 1)
    let busy: [Int] = workers.indices.filter { percent(of: $0) >= Self.busyPercent }
    let before: UInt64? = lostCount
    (lostCount, overloads) = (busy.isEmpty ? nil : countLost(), overloads << 1)
    guard let before, let lostCount, lostCount > before else { return }
    let offered: UInt64 = busy.reduce(lostCount - before) {
      $0 + increase(of: WorkerCounter.received.rawValue, at: $1)
    }
    let lostPercent: UInt64 = (lostCount - before) * 100 / offered
    guard lostPercent >= Self.lostPercentMin else { return }
    (overloads, lastOverload) = (overloads | 1, (busy, lostPercent))
  }

  /// Returns a worker's utilisation, or 0 before it has been sampled twice.
  func percent(of worker: Int) -> Double {
    let busy: UInt64 = increase(of: WorkerCounter.busyTicks.rawValue, at: worker)
    guard busy > 0 else { return 0 }
    return Double(busy) * 100 / Double(max(later[worker].ticks &- earlier[worker].ticks, 1))
  }

  /// Returns the mean wait in microseconds, or nil if no packet has passed the queue.
  func wait(in queue: QueueKind, of worker: Int) -> UInt64? {
    let count: UInt64 = increase(of: queue.packetsIndex, at: worker)
    return count > 0 ? increase(of: queue.waitIndex, at: worker) / count : nil
  }

  func problems(_ scaling: WorkerScalingStatus) -> [Problem] {
    let floods: String =
      "broadcasts or multicast have overloaded a worker in the last minute, and some were dropped: "
      + "find the sender with 'weft top', and who gets them with 'weft status groups'"
    return overloadProblems(scaling)
      + Problem.present([.floodsLimited: floodSecondsLeft > 0 ? floods : nil])
  }

  private func overloadProblems(_ scaling: WorkerScalingStatus) -> [Problem] {
    guard overloads.nonzeroBitCount >= Self.overloadCountMin else { return [] }
    let (workers, lostPercent) = lastOverload
    let subject: String =
      workers.count == 1 ? "worker \(workers[0]) is" : "\(workers.count) workers are"
    let remedy: String =
      if let failure = scaling.failure {
        "a further worker could not start: \(failure)"
      } else if workers.count < scaling.ceiling {
        "one flow stays on one worker, so spread the traffic over more connections or lower its "
          + "rate; the manual's page on tuning lists the paths that reach only one worker"
      } else if scaling.isElastic {
        "no core is left for another worker, so give weftd more cores or CPU quota and restart it"
      } else {
        "give weftd more cores or CPU quota, and extend or remove workers.cores if it is set"
      }
    let text: String = "\(subject) overloaded, and \(lostPercent) % of the frames are lost"
    return Problem.present([.workerOverloaded: "\(text); \(remedy)"])
  }

  private func increase(of counter: Int, at worker: Int) -> UInt64 {
    worker < later.count ? later[worker].counters[counter] &- earlier[worker].counters[counter] : 0
  }
}
