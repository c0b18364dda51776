// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// The queues of all ports that give workers something to do, with their workers and loads.
///
/// The supervisor reads this instead of the ports, whose locks are held while workers are awaited.
struct PolledQueues {
  struct Entry {
    let port: OpenPort
    let number: UInt32
    let worker: Int
    let slot: UInt16
    let isMovable: Bool
    /// The slot's `QueueMeter.ticks` at the last sample.
    var ticks: UInt64 = 0
    /// The share of its worker's time, averaged over about a second.
    var meanLoad: Double = 0
    /// Where its last batch went, and for how long that was so in every sample.
    var destination: (port: PortIndex, seconds: Double)?
  }

  private struct Worker {
    let channels: WorkerResources
    /// `QueueMeter.puntTicks` at the last sample.
    var puntTicks: UInt64 = 0
    var meanLoad: Double = 0
  }

  /// Workers whose loads differ by less than this are equally good for a new queue.
  private static let loadStep: Double = 0.25
  private static let steadySecondsMin: Double = 1

  private(set) var entries: [Entry] = []
  /// The workers that take new queues.
  private var workers: [Worker]
  /// The worker on which each port is starting a queue.
  private var reservations: [ObjectIdentifier: Int] = [:]

  init(workers: [WorkerResources]) { self.workers = workers.map { Worker(channels: $0) } }

  /// The fewest workers that include those of the queues that cannot move.
  var boundWorkerCount: Int { entries.reduce(1) { $1.isMovable ? $0 : max($0, $1.worker + 1) } }

  // MARK: Changes

  mutating func addWorker(_ channels: WorkerResources) {
    workers.append(Worker(channels: channels))
  }

  /// Returns false, and keeps the last worker, if it has a queue.
  mutating func removeLastWorker() -> Bool {
    let last: Int = workers.count - 1
    guard entries.allSatisfy({ $0.worker < last }), !reservations.values.contains(last) else {
      return false
    }
    workers.removeLast()
    return true
  }

  /// Chooses the worker for a port's next queue, and keeps it running until the port's `update`.
  ///
  /// A port's queues are spread first, since its client has divided its traffic among them.
  mutating func reserveWorker(for port: OpenPort) -> Int {
    var counts: [(own: Int, movable: Int)] = workers.map { _ in (0, 0) }
    for entry in entries where entry.isMovable {
      counts[entry.worker].movable += 1
      if entry.port === port { counts[entry.worker].own += 1 }
    }
    for worker in reservations.values { counts[worker].movable += 1 }
    func rank(_ worker: Int) -> (Int, Int, Int) {
      (counts[worker].own, Int(workers[worker].meanLoad / Self.loadStep), counts[worker].movable)
    }
    let best: Int = workers.indices.min { rank($0) < rank($1) } ?? 0
    reservations[ObjectIdentifier(port)] = best
    return best
  }

  /// Replaces a port's queues. Those that only send for their own worker do not count.
  mutating func update(_ port: OpenPort, queues: [OpenPort.Queue], mayMove: Bool) {
    let former: [Entry] = entries.filter { $0.port === port }
    entries.removeAll { $0.port === port }
    reservations[ObjectIdentifier(port)] = nil
    for queue in queues where queue.worker < workers.count {
      let capabilities: QueueCapabilities = queue.owner.capabilities
      guard capabilities.receives || capabilities.isMovable else { continue }
      var entry = Entry(
        port: port, number: queue.number, worker: queue.worker, slot: queue.slot,
        isMovable: capabilities.isMovable && mayMove)
      let meter: QueueMeter = workers[queue.worker].channels.meter
      entry.ticks = meter.ticks(of: queue.slot)
      _ = meter.takeDestination(of: queue.slot)
      if let known: Entry = former.first(where: { $0.number == queue.number }) {
        entry.meanLoad = known.meanLoad
        entry.destination = known.destination
      }
      entries.append(entry)
    }
  }

  // MARK: Loads

  /// Divides the workers' loads during the last `seconds` among the entries, and returns a value
  /// for each entry.
  mutating func sample(loads: [Double], seconds: Double) -> [WorkerScaler.Queue] {
    var totals: [UInt64] = []
    for index in workers.indices {
      let ticks: UInt64 = workers[index].channels.meter.puntTicks
      totals.append(ticks &- workers[index].puntTicks)
      workers[index].puntTicks = ticks
    }
    let received: [Bool] = entries.map { workers[$0.worker].channels.meter.hasReceived($0.slot) }
    let spent: [UInt64] = entries.indices.map { takeTicks(at: $0, seconds: seconds) }
    for (entry, ticks) in zip(entries, spent) { totals[entry.worker] += ticks }
    let weight: Double = min(seconds, 1)
    for (index, load) in zip(workers.indices, loads) {
      workers[index].meanLoad += (load - workers[index].meanLoad) * weight
    }
    let onlyQueues: [PortIndex: [Int]] = Dictionary(grouping: entries.indices) {
      entries[$0].port.request.port
    }.filter { $0.value.count == 1 }
    return entries.indices.map { index in
      let entry: Entry = entries[index]
      let share: Double = Double(spent[index]) / Double(max(totals[entry.worker], 1))
      let load: Double = entry.worker < loads.count ? loads[entry.worker] * share : 0
      entries[index].meanLoad += (load - entry.meanLoad) * weight
      return WorkerScaler.Queue(
        worker: entry.worker, share: share, isMovable: entry.isMovable,
        hasReceived: received[index],
        partner: entry.destination.flatMap { onlyQueues[$0.port]?.first },
        isPartnerSteady: entry.destination?.seconds ?? 0 >= Self.steadySecondsMin)
    }
  }

  private mutating func takeTicks(at index: Int, seconds: Double) -> UInt64 {
    let entry: Entry = entries[index]
    let meter: QueueMeter = workers[entry.worker].channels.meter
    let ticks: UInt64 = meter.ticks(of: entry.slot)
    let port: PortIndex? = meter.takeDestination(of: entry.slot)
    let before: Double = entry.destination.flatMap { $0.port == port ? $0.seconds : nil } ?? 0
    entries[index].ticks = ticks
    entries[index].destination = port.map { ($0, before + seconds) }
    return ticks &- entry.ticks
  }

  func status(of port: OpenPort) -> [PolledQueueStatus] {
    entries.filter { $0.port === port }.map {
      PolledQueueStatus(
        number: $0.number, worker: $0.worker, load: $0.meanLoad, isMovable: $0.isMovable)
    }
  }
}
