// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding

/// Keeps the workers on usable cores, and carries out the `WorkerScaler`'s decisions.
///
/// Runs on a thread of its own, since the control plane may be waiting for a worker that has lost
/// its core. For the same reason, it never waits for the engine's `layout`.
struct WorkerSupervisor {
  private static let busyMilliseconds: CInt = 100
  private static let moveMilliseconds: CInt = 5
  /// A donor that is stuck holds up the recipients for no more than so many steps.
  private static let moveStepsMax: Int = 400

  private var keeper: CoreKeeper
  private var scaler = WorkerScaler()
  /// The active workers at the start of the current interval.
  private var baseline: [WorkerStatus] = []
  /// Times are CLOCK_MONOTONIC nanoseconds.
  private var baselineAt: UInt64 = 0
  /// No worker is started before this time, because one could not be.
  private var retryAt: UInt64 = 0
  /// The steps that the current `BucketMove` has taken, if there is one.
  private var moveSteps: Int?

  init(cores: [Int]) { keeper = CoreKeeper(cores: cores) }

  /// Does what is due, and returns the milliseconds until the next step.
  mutating func step(_ engine: Engine) -> CInt {
    let now: UInt64 = clinux_monotonic_time()
    if now - keeper.checkedAt >= UInt64(Self.busyMilliseconds) * 1_000_000 { checkCores(engine) }
    let delay: CInt = engine.options.isElastic ? scale(engine, at: now) : 1000
    return keeper.hasSuspect ? min(delay, Self.busyMilliseconds) : delay
  }

  private mutating func checkCores(_ engine: Engine) {
    keeper.check(engine.hosts, at: clinux_monotonic_time())
  }

  private mutating func scale(_ engine: Engine, at now: UInt64) -> CInt {
    guard let steering: PuntSteering = engine.steering, let scaling = engine.options.scaling else {
      return 1000
    }
    if let steps: Int = moveSteps {
      moveSteps = engine.bucketMove.isComplete || steps >= Self.moveStepsMax ? nil : steps + 1
      guard moveSteps == nil else { return Self.moveMilliseconds }
      engine.bucketMove.end()
      baseline = []
    } else if engine.retireWorker(beyond: scaler.assignment.count) {
      checkCores(engine)
    }
    guard let sample: WorkerScaler.Sample = takeSample(engine, at: now) else {
      // A short interval after a move, since the load may call for the next step.
      return scaling.isChurning ? 1 : Self.busyMilliseconds / 2
    }
    let isCalm: Bool = sample.loads.allSatisfy { $0 < WorkerScaler.spareLoad / 2 }
    let free: [Int] = isCalm && !scaling.isChurning || now < retryAt ? [] : keeper.freeCores
    let ceiling: Int = min(engine.hosts.count + free.count, scaling.ceiling)
    let proposal: WorkerScaler.Assignment? =
      scaling.isChurning
      ? scaler.assignment.churned(step: Int(engine.scalingStatus.moveCount), ceiling: ceiling)
      : scaler.propose(after: sample, ceiling: ceiling)
    if let proposal, start(proposal.count, on: free, engine) {
      move(to: proposal, by: steering, engine)
      return Self.moveMilliseconds
    }
    return isCalm && engine.hosts.count == 1 ? 250 : Self.busyMilliseconds
  }

  /// Returns nil if no interval has begun.
  private mutating func takeSample(_ engine: Engine, at now: UInt64) -> WorkerScaler.Sample? {
    let workers = Array(engine.workers().prefix(scaler.assignment.count))
    var work: [UInt64] = engine.takeWork(owners: scaler.assignment.owners)
    defer { (baseline, baselineAt) = (workers, now) }
    guard !baseline.isEmpty else { return nil }
    // Moving buckets cannot relieve a worker whose frames come from UDP sockets or polled ports.
    let (owners, received) = (scaler.assignment.owners, WorkerCounter.received.rawValue)
    var punted = [UInt64](repeating: 0, count: workers.count)
    for (owner, amount) in zip(owners, work) { punted[owner] += amount }
    for (bucket, owner) in owners.enumerated()
    where 4 * punted[owner] < workers[owner].counters[received]
      &- baseline[owner].counters[received]
    {
      work[bucket] = 0
    }
    return WorkerScaler.Sample(
      seconds: Double(now - baselineAt) / 1e9, loads: zip(baseline, workers).map(Self.load),
      work: work,
      hasLongBacklog: zip(baseline, workers).contains { Self.wait(from: $0, to: $1) > 10 })
  }

  /// A worker that shares its core is the limit well before it is busy all the time. Its bulk
  /// frames then wait for milliseconds.
  private static func load(from earlier: WorkerStatus, to later: WorkerStatus) -> Double {
    let busy: Double =
      later.increase(of: .busyTicks, since: earlier) / Double(max(later.ticks &- earlier.ticks, 1))
    return min(busy * min(max(wait(from: earlier, to: later), 1), 5), 1)
  }

  /// The mean wait of bulk frames, in milliseconds.
  private static func wait(from earlier: WorkerStatus, to later: WorkerStatus) -> Double {
    later.increase(of: .bulkWait, since: earlier) / 1000
      / max(later.increase(of: .bulkPackets, since: earlier), 1)
  }

  /// Starts workers until there are `count`. Returns whether there are so many.
  private mutating func start(_ count: Int, on cores: [Int], _ engine: Engine) -> Bool {
    guard engine.hosts.count < count else { return true }
    _ = engine.layout.withLockIfAvailable { layout in
      var failure: String?
      do throws(EngineFailure) {
        for core in cores where engine.hosts.count < count {
          try engine.startWorker(on: core, layout)
        }
      } catch {
        (failure, retryAt) = (error.description, clinux_monotonic_time() + 10_000_000_000)
      }
      engine.history.withLock { $0.failure = failure }
    }
    checkCores(engine)
    return engine.hosts.count >= count
  }

  private mutating func move(
    to next: WorkerScaler.Assignment, by steering: PuntSteering, _ engine: Engine
  ) {
    let old: [Int] = scaler.assignment.owners
    let moved: [Int] = old.indices.filter { old[$0] != next.owners[$0] }
    engine.bucketMove.begin(
      donors: moved.reduce(0) { $0 | 1 << old[$1] },
      recipients: moved.reduce(0) { $0 | 1 << next.owners[$1] })
    for host in engine.hosts where engine.bucketMove.isDonor(host.index) { signal(host.event) }
    for bucket in moved { steering.assign(bucket, to: next.owners[bucket]) }
    engine.bucketMove.recordTableChange(at: clinux_monotonic_time())
    engine.history.withLock { $0.moveCount += 1 }
    scaler.adopt(next)
    moveSteps = 0
  }
}

extension WorkerStatus {
  fileprivate func increase(of counter: WorkerCounter, since earlier: WorkerStatus) -> Double {
    Double(counters[counter.rawValue] &- earlier.counters[counter.rawValue])
  }
}
