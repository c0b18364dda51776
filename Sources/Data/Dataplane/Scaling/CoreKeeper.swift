// SPDX-License-Identifier: Apache-2.0

internal import Posix

/// Carries out the `CorePlacement`: watches the workers' threads, and sets all threads' affinity.
struct CoreKeeper {
  private(set) var placement: CorePlacement
  /// Each worker's thread, with its processor time at the last check.
  private var threads: [(thread: KernelThread, runTime: UInt64)] = []
  /// The affinity that the threads other than workers were last given.
  private var otherCores: [Int]
  /// Each core's idle time in hundredths of a second, and when that was read, in nanoseconds.
  private var idle: (times: [Int: UInt64], readAt: UInt64) = ([:], 0)
  private(set) var checkedAt: UInt64 = 0
  /// Whether a runnable worker has had to wait, so that the next check should come soon. Beside a
  /// realtime process, a worker still gets 50 ms in each second.
  private(set) var hasSuspect: Bool = false

  /// `cores` are all usable cores, best first.
  init(cores: [Int]) {
    placement = CorePlacement(cores: cores)
    otherCores = KernelThread.current.allowedCores
  }

  /// The cores for further workers. The caller's affinity shows what `taskset` and cpusets allow.
  var freeCores: [Int] {
    placement.freeCores.filter(Set(KernelThread.current.allowedCores).contains)
  }

  /// `now` is in nanoseconds.
  mutating func check(_ hosts: [WorkerHandle], at now: UInt64) {
    let before: [Int] = placement.workerCores
    let interval: UInt64 = now - checkedAt
    (checkedAt, hasSuspect) = (now, false)
    while let last = threads.last,
      threads.count > hosts.count || hosts[threads.count - 1].thread.kernelThread != last.thread
    {
      threads.removeLast()
      placement.removeLastWorker()
    }
    for host in hosts.dropFirst(threads.count) {
      threads.append((host.thread.kernelThread, 0))
      placement.addWorker(on: host.core)
    }
    for (worker, (thread, runTime)) in threads.enumerated() {
      threads[worker].runTime = thread.runTime
      let isSuspect: Bool =
        threads[worker].runTime &- runTime < interval / 4 * 3 && thread.isRunnable
      if isSuspect { hasSuspect = true }
      let seen = CorePlacement.Observation(
        allowed: thread.allowedCores,
        isWaiting: threads[worker].runTime == runTime && isSuspect)
      let former: Int = placement.workerCores[worker]
      if placement.observe(worker, seen) != nil { pin(worker) }
      if !seen.allowed.contains(former), Self.idleTimes[former] == nil { placement.block(former) }
    }
    let checksIdle: Bool = placement.hasBlockedCore && now - idle.readAt >= 1_000_000_000
    if checksIdle { for worker in placement.recordIdle(takeIdleCores(at: now)) { pin(worker) } }
    for (host, core) in zip(hosts, placement.workerCores) { host.core = core }
    if checksIdle || placement.workerCores != before { moveOtherThreads() }
  }

  private mutating func pin(_ worker: Int) {
    let core: Int = placement.workerCores[worker]
    if !threads[worker].thread.restrict(to: [core]) { placement.block(core) }
  }

  /// Leaves the threads alone whose affinity somebody else has chosen.
  private mutating func moveOtherThreads() {
    let wanted: [Int] = placement.otherCores
    guard wanted != otherCores else { return }
    let (own, online) = (KernelThread.current.allowedCores, Self.idleTimes.keys)
    // The kernel widens a mask whose cores have all gone offline.
    let expected: [Int] = otherCores.filter(online.contains)
    guard Set(own).isSuperset(of: expected) else { return }
    for thread in Set(KernelThread.all).subtracting(threads.map(\.thread))
    where thread.allowedCores == own {
      thread.restrict(to: wanted)
    }
    otherCores = KernelThread.current.allowedCores
  }

  /// Returns the cores that were idle for 0.3 s since the last call. Realtime throttling leaves
  /// even a blocked core idle for 5 % of the time.
  private mutating func takeIdleCores(at now: UInt64) -> Set<Int> {
    let times: [Int: UInt64] = Self.idleTimes
    defer { idle = (times, now) }
    return Set(times.filter { $1 >= idle.times[$0, default: $1] + 30 }.keys)
  }

  /// The idle time of each core that is online.
  private static var idleTimes: [Int: UInt64] {
    var times: [Int: UInt64] = [:]
    for line in Files.text("/proc/stat", limit: 1 << 17)?.split(separator: "\n") ?? []
    where line.hasPrefix("cpu") {
      let fields: [Substring] = line.split(separator: " ")
      if fields.count > 4, let core = Int(fields[0].dropFirst(3)) {
        times[core] = UInt64(fields[4])
      }
    }
    return times
  }
}
