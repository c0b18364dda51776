// SPDX-License-Identifier: Apache-2.0

/// Inspects each container once at a time, so that an older result never follows a newer one.
final class InspectionQueue {
  private struct Inspection {
    /// Whether the container has changed since the inspection began.
    var isDueAgain: Bool = false
    /// Whether the result would undo what is already known.
    var isObsolete: Bool = false
    var followers: [() -> Void]
  }

  private static let runningCountMax: Int = 16

  private let agenda: Agenda
  private var running: [String: Inspection] = [:]
  private var order: ArraySlice<String> = []
  private var queued: Set<String> = []
  /// What follows the next inspection to begin.
  private var followers: [String: [() -> Void]] = [:]

  init(_ agenda: Agenda) { self.agenda = agenda }

  func request(_ id: String) {
    if running[id] != nil {
      running[id]?.isDueAgain = true
    } else if running.count < Self.runningCountMax || followers[id] != nil {
      queued.remove(id)
      running[id] = Inspection(followers: followers.removeValue(forKey: id) ?? [])
      agenda.effects.append(.inspect(id: id))
    } else if queued.insert(id).inserted {
      order.append(id)
    }
  }

  /// Skips the queue, whose inspections may all wait for the start that asks. `follower` also runs
  /// after a failure.
  func request(_ id: String, then follower: @escaping () -> Void) {
    followers[id, default: []].append(follower)
    request(id)
  }

  /// Call when a container joins a network, which a result from before must not undo.
  func discardRunning(of id: String) {
    running[id]?.isObsolete = true
    running[id]?.isDueAgain = true
  }

  func isObsolete(_ id: String) -> Bool { running[id]?.isObsolete == true }

  func finish(_ id: String) {
    guard let inspection = running.removeValue(forKey: id) else { return }
    for follower in inspection.followers { follower() }
    while running.count < Self.runningCountMax, let next = order.popFirst() {
      if queued.contains(next) { request(next) }
    }
    if inspection.isDueAgain { request(id) }
  }
}
