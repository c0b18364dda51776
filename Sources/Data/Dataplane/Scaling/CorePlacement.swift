// SPDX-License-Identifier: Apache-2.0

/// Decides on which core each worker runs (docs/internals/workers.md). A pure state machine.
struct CorePlacement {
  /// The state of a worker's thread.
  struct Observation {
    /// The online cores of its affinity mask.
    var allowed: [Int]
    /// Whether the thread is runnable, and has not run since the last observation.
    var isWaiting: Bool = false
  }

  private struct Place {
    /// The core to which the worker returns.
    let home: Int
    var core: Int
    /// The consecutive observations in which the worker was waiting.
    var waitCount: Int = 0
  }

  /// Observations are 100 ms apart, so this outlasts the period of a CPU quota.
  private static let waitCountMax: Int = 4
  /// The consecutive checks with idle time after which a blocked core is used again.
  private static let idleCountMin: Int = 5

  /// All usable cores, best first.
  private let cores: [Int]
  private var places: [Place] = []
  /// The cores that a worker could not get, each with its consecutive checks with idle time.
  private var blocked: [Int: Int] = [:]

  init(cores: [Int]) { self.cores = cores }

  var workerCores: [Int] { places.map(\.core) }
  var hasBlockedCore: Bool { !blocked.isEmpty }

  /// The cores that further workers can take, best first.
  var freeCores: [Int] {
    let taken = Set(workerCores)
    return cores.filter { !taken.contains($0) && blocked[$0] == nil }
  }

  /// The cores for the process's other threads, ascending.
  var otherCores: [Int] { (freeCores.isEmpty ? cores : freeCores).sorted() }

  mutating func addWorker(on core: Int) { places.append(Place(home: core, core: core)) }

  mutating func removeLastWorker() { places.removeLast() }

  /// Returns the core to which the worker must be pinned now, if any.
  mutating func observe(_ worker: Int, _ seen: Observation) -> Int? {
    var place: Place = places[worker]
    defer { places[worker] = place }
    guard let first: Int = seen.allowed.first else { return nil }
    place.waitCount = seen.isWaiting ? place.waitCount + 1 : 0
    if seen.allowed.count > 1 {
      // `taskset`, a new cpuset or a core that went offline has ended the pinning.
      let free: [Int] = freeCores
      let choices: [Int] = free.filter { $0 == place.home } + [place.core] + free
      place.core = choices.first(where: seen.allowed.contains) ?? first
      return place.core
    }
    place.core = first
    guard place.waitCount >= Self.waitCountMax else { return nil }
    (blocked[first], place.waitCount) = (0, 0)
    // If all cores are blocked, try them in turn.
    let turn: [Int] = cores.drop { $0 != first }.dropFirst() + cores
    place.core = freeCores.first ?? turn.first { blocked[$0] == nil } ?? turn.first ?? first
    return place.core
  }

  /// Records that a core is offline or outside the cpuset.
  mutating func block(_ core: Int) { blocked[core] = 0 }

  /// Records which cores had idle time in the last second. Returns the workers to pin again.
  mutating func recordIdle(_ idleCores: Set<Int>) -> [Int] {
    var returned: [Int] = []
    for (core, count) in blocked {
      blocked[core] = idleCores.contains(core) ? count + 1 : 0
      guard blocked[core] == Self.idleCountMin else { continue }
      blocked[core] = nil
      guard let worker: Int = places.firstIndex(where: { $0.home == core }) else { continue }
      places[worker].core = core
      returned.append(worker)
    }
    return returned
  }
}
