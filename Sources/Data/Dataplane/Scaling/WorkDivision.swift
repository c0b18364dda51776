// SPDX-License-Identifier: Apache-2.0

/// An assignment that the `WorkerScaler` is changing, with the load of each bucket and queue.
struct WorkDivision {
  /// What moves as a whole: one bucket, or queues.
  private struct Part {
    var load: Double
    var bucket: Int?
    var queues: [Int] = []
    /// The factor by which the load will grow.
    var cost: Double = 1
  }

  /// A frame's cost with a handoff, against that without.
  private static let handoffCost: Double = 1.5

  private(set) var assignment: WorkerScaler.Assignment
  private let original: WorkerScaler.Assignment
  private let queues: [WorkerScaler.Queue]
  private let queueLoads: [Double]
  private let bucketLoads: [Double]
  /// Each worker's load that cannot move.
  private var boundLoads: [Double]

  init(_ current: WorkerScaler.Assignment, _ sample: WorkerScaler.Sample) {
    assignment = current
    assignment.queueOwners = sample.queues.map(\.worker)
    original = assignment
    queues = sample.queues
    queueLoads = sample.queues.map { sample.loads[$0.worker] * $0.share }
    var puntLoads: [Double] = sample.loads
    var work: [Double] = sample.loads.map { _ in 0 }
    for (queue, load) in zip(queues, queueLoads) { puntLoads[queue.worker] -= load }
    for (owner, amount) in zip(current.owners, sample.work) { work[owner] += Double(amount) }
    bucketLoads = zip(current.owners, sample.work).map { owner, amount in
      amount == 0 ? 0 : max(puntLoads[owner], 0) * Double(amount) / work[owner]
    }
    boundLoads = zip(puntLoads, work).map { $1 > 0 ? 0 : max($0, 0) }
    for (queue, load) in zip(queues, queueLoads) where !queue.isMovable {
      boundLoads[queue.worker] += load
    }
  }

  /// Nil if nothing has changed.
  var proposal: WorkerScaler.Assignment? { assignment == original ? nil : assignment }

  // MARK: Relieving a worker

  /// Balances two workers, of which the recipient may be the next new one. Partners stay together.
  /// Returns false, and changes nothing, if that would hardly relieve the donor.
  mutating func split(
    _ donor: Int, with recipient: Int, loads: (donor: Double, recipient: Double)
  ) -> Bool {
    divide(groups(of: movableQueues(of: donor)), of: donor, with: recipient, loads: loads)
  }

  /// Like `split`, but partners may get different workers.
  mutating func separate(
    _ donor: Int, with recipient: Int, loads: (donor: Double, recipient: Double)
  ) -> Bool {
    let singles: [Part] = groups(of: movableQueues(of: donor)).flatMap { group in
      let cost: Double = group.queues.count > 1 ? Self.handoffCost : 1
      return group.queues.map { Part(load: queueLoads[$0], queues: [$0], cost: cost) }
    }
    return divide(singles, of: donor, with: recipient, loads: loads)
  }

  /// Divides the donor's buckets and these parts.
  private mutating func divide(
    _ parts: [Part], of donor: Int, with recipient: Int, loads: (donor: Double, recipient: Double)
  ) -> Bool {
    var buckets: [Part] = assignment.owners.indices.filter { assignment.owners[$0] == donor }
      .map { Part(load: bucketLoads[$0], bucket: $0) }
    if buckets.allSatisfy({ $0.load == 0 }) { buckets = [] }
    guard let given: [Part] = choose(from: buckets + parts, of: donor, loads: loads) else {
      return false
    }
    for part in given {
      if let bucket: Int = part.bucket { assignment.owners[bucket] = recipient }
      for queue in part.queues { assignment.queueOwners[queue] = recipient }
    }
    if recipient == assignment.count {
      assignment.count += 1
      boundLoads.append(0)
    }
    return true
  }

  private func choose(
    from parts: [Part], of donor: Int, loads: (donor: Double, recipient: Double)
  ) -> [Part]? {
    let total: Double = parts.reduce(boundLoads[donor]) { $0 + $1.load }
    guard total > 0 else { return nil }
    var kept: Double = loads.donor * boundLoads[donor] / total
    var given: Double = loads.recipient
    var chosen: [Part] = []
    for (rank, part) in parts.sorted(by: { $0.load > $1.load }).enumerated() {
      let load: Double = loads.donor * part.cost * part.load / total
      // Unused buckets are divided too, for the flows that start later.
      if load > 0 ? given < kept : part.bucket != nil && rank % 2 == 1 {
        given += load
        chosen.append(part)
      } else {
        kept += load
      }
    }
    return max(kept, given) <= loads.donor - WorkerScaler.reliefMin ? chosen : nil
  }

  private func movableQueues(of worker: Int) -> [Int] {
    queues.indices.filter { assignment.queueOwners[$0] == worker && queues[$0].isMovable }
  }

  /// Joins each of these queues with its partner, if that is among them.
  private func groups(of members: [Int]) -> [Part] {
    var parts: [Part] = members.map { Part(load: queueLoads[$0], queues: [$0]) }
    var places = Dictionary(uniqueKeysWithValues: zip(members, parts.indices))
    for member in members {
      guard let from: Int = places[member], let partner: Int = queues[member].partner,
        let to: Int = places[partner], from != to
      else { continue }
      for queue in parts[from].queues { places[queue] = to }
      parts[to].load += parts[from].load
      parts[to].queues += parts[from].queues
      parts[from].queues = []
    }
    return parts.filter { !$0.queues.isEmpty }
  }

  // MARK: Avoiding handoffs

  /// Brings a queue's partner to its worker. A partner that receives frames itself is exchanged for
  /// the queue with the most similar load. No queue leaves another that it talks to.
  mutating func fetchPartner(of queue: Int) {
    // `split` keeps only movable queues together, and would undo anything else.
    guard let partner: Int = queues[queue].partner, queues[partner].isMovable,
      queues[queue].isMovable
    else { return }
    let here: Int = assignment.queueOwners[queue]
    let there: Int = assignment.queueOwners[partner]
    guard here != there, isAlone(partner) else { return }
    if queues[partner].hasReceived {
      let other: Int? = movableQueues(of: here)
        .filter { $0 != queue && queues[$0].hasReceived && isAlone($0) }
        .min {
          abs(queueLoads[$0] - queueLoads[partner]) < abs(queueLoads[$1] - queueLoads[partner])
        }
      guard let other else { return }
      assignment.queueOwners[other] = there
    }
    assignment.queueOwners[partner] = here
  }

  /// Whether a queue talks to no other queue of its worker.
  private func isAlone(_ queue: Int) -> Bool {
    !queues.indices.contains {
      $0 != queue && assignment.queueOwners[$0] == assignment.queueOwners[queue]
        && (queues[$0].partner == queue || queues[queue].partner == $0)
    }
  }
}
