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
  /// These follow the `BucketMove`, whose flows may lead to the queues.
  private var queueMoves: [QueueMoverThread.Move] = []
  private var mover: QueueMoverThread?
  /// The proposals that were carried out.
  private var changeCount: Int = 0

  init(cores: [Int]) { keeper = CoreKeeper(cores: cores) }

  /// Does what is due, and returns the milliseconds until the next step.
  mutating func step(_ engine: Engine) -> CInt {
    let now: UInt64 = clinux_monotonic_time()
    if now - keeper.checkedAt >= UInt64(Self.busyMilliseconds) * 1_000_000 { checkCores(engine) }
    let delay: CInt = scale(engine, at: now)
    return keeper.hasSuspect ? min(delay, Self.busyMilliseconds) : delay
  }

  /// Waits for the queues that are moving.
  mutating func finish() { _ = mover.take()?.join() }

  private mutating func checkCores(_ engine: Engine) {
    keeper.check(engine.hosts, at: clinux_monotonic_time())
  }

  private mutating func scale(_ engine: Engine, at now: UInt64) -> CInt {
    let options: Engine.Options = engine.options
    if moveSteps != nil || mover != nil {
      guard advanceMoves(engine) else { return Self.moveMilliseconds }
      baseline = []
    } else if options.isElastic, engine.retireWorker(beyond: scaler.assignment.count) {
      checkCores(engine)
    }
    guard let (sample, entries) = takeSample(engine, at: now) else {
      // A short interval after a move, since the load may call for the next step.
      return options.isChurning ? 1 : Self.busyMilliseconds / 2
    }
    let isCalm: Bool = sample.loads.allSatisfy { $0 < WorkerScaler.spareLoad / 2 }
    // The punt path must be opened with one worker.
    let mayGrow: Bool =
      steering(of: engine) != nil && (!isCalm || options.isChurning) && now >= retryAt
    let free: [Int] = mayGrow ? keeper.freeCores : []
    let ceiling: Int = min(engine.hosts.count + free.count, engine.scalingStatus.ceiling)
    let proposal: WorkerScaler.Assignment? =
      options.isChurning
      ? scaler.assignment.churned(
        step: changeCount, counts: min(sample.countMin, ceiling)...ceiling, queues: sample.queues)
      : scaler.propose(after: sample, ceiling: ceiling)
    if let proposal, start(proposal.count, on: free, engine) {
      carryOut(proposal, for: entries, engine)
      return Self.moveMilliseconds
    }
    let mayChange: Bool = options.isElastic || ceiling > 1 && entries.contains(where: \.isMovable)
    guard mayChange else { return 1000 }
    return isCalm && engine.hosts.count == sample.countMin ? 250 : Self.busyMilliseconds
  }

  /// Returns nil if no interval has begun. The entries are those of the sample's queues.
  private mutating func takeSample(
    _ engine: Engine, at now: UInt64
  ) -> (WorkerScaler.Sample, [PolledQueues.Entry])? {
    var work: [UInt64] = scaler.assignment.owners.map { _ in 0 }
    if steering(of: engine) != nil { work = engine.takeWork(owners: scaler.assignment.owners) }
    let workers: [WorkerStatus] = engine.workers().filter(\.isActive)
    let earlier: [WorkerStatus] = baseline
    let seconds: Double = Double(now - baselineAt) / 1e9
    let loads: [Double] = zip(earlier, workers).map(Self.load)
    var sample = WorkerScaler.Sample(seconds: seconds, loads: loads, work: work)
    sample.hasLongBacklog = zip(earlier, workers).contains { Self.wait(from: $0, to: $1) > 10 }
    let entries: [PolledQueues.Entry] = engine.pool.polled.withLock { polled in
      sample.queues = polled.sample(loads: loads, seconds: earlier.isEmpty ? 0 : seconds)
      sample.countMin = engine.options.isElastic ? polled.boundWorkerCount : workers.count
      return polled.entries
    }
    // A port may have started workers, or placed a queue on one that was about to stop.
    let count: Int = entries.reduce(sample.countMin) { max($0, $1.worker + 1) }
    if count > scaler.assignment.count {
      scaler.adopt(WorkerScaler.Assignment(count: count, owners: scaler.assignment.owners))
    }
    baseline = Array(workers.prefix(scaler.assignment.count))
    baselineAt = now
    return loads.count == scaler.assignment.count ? (sample, entries) : nil
  }

  /// Nil unless buckets can move.
  private func steering(of engine: Engine) -> PuntSteering? {
    engine.options.isElastic ? engine.steering : nil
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

  private mutating func carryOut(
    _ proposal: WorkerScaler.Assignment, for entries: [PolledQueues.Entry], _ engine: Engine
  ) {
    var next: WorkerScaler.Assignment = proposal
    if let steering: PuntSteering = steering(of: engine) {
      moveBuckets(to: next, by: steering, engine)
    } else {
      next.owners = scaler.assignment.owners
    }
    queueMoves = zip(entries, next.queueOwners).filter { $0.worker != $1 }.map {
      QueueMoverThread.Move(port: $0.port, number: $0.number, worker: $1)
    }
    scaler.adopt(next)
    changeCount += 1
    baseline = []
    if moveSteps == nil { startMover(engine) }
  }

  /// Returns whether the buckets and the queues have moved.
  private mutating func advanceMoves(_ engine: Engine) -> Bool {
    if let steps: Int = moveSteps {
      moveSteps = engine.bucketMove.isComplete || steps >= Self.moveStepsMax ? nil : steps + 1
      guard moveSteps == nil else { return false }
      engine.bucketMove.end()
      startMover(engine)
    }
    guard let running: QueueMoverThread = mover else { return true }
    guard running.isFinished else { return false }
    let count: Int = running.join()
    mover = nil
    engine.history.withLock { $0.queueMoveCount += UInt64(count) }
    return true
  }

  private mutating func startMover(_ engine: Engine) {
    guard !queueMoves.isEmpty else { return }
    defer { queueMoves = [] }
    do { mover = try QueueMoverThread(queueMoves) } catch {
      engine.history.withLock { $0.failure = error.description }
    }
  }

  private mutating func moveBuckets(
    to next: WorkerScaler.Assignment, by steering: PuntSteering, _ engine: Engine
  ) {
    let old: [Int] = scaler.assignment.owners
    let moved: [Int] = old.indices.filter { old[$0] != next.owners[$0] }
    guard !moved.isEmpty else { return }
    engine.bucketMove.begin(
      donors: moved.reduce(0) { $0 | 1 << old[$1] },
      recipients: moved.reduce(0) { $0 | 1 << next.owners[$1] })
    for host in engine.hosts where engine.bucketMove.isDonor(host.index) { signal(host.event) }
    for bucket in moved { steering.assign(bucket, to: next.owners[bucket]) }
    engine.bucketMove.recordTableChange(at: clinux_monotonic_time())
    engine.history.withLock { $0.moveCount += 1 }
    moveSteps = 0
  }
}

extension WorkerStatus {
  fileprivate func increase(of counter: WorkerCounter, since earlier: WorkerStatus) -> Double {
    Double(counters[counter.rawValue] &- earlier.counters[counter.rawValue])
  }
}
