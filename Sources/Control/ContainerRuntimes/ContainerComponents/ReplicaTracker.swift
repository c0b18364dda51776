// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Logging
internal import Mesh
internal import Policy

/// Passes the declarations of running containers to the control plane, with each replica's state.
final class ReplicaTracker {
  private struct Replica {
    var facts: ContainerFacts
    var paths: [String]
    var hasListened: Bool = false
  }

  /// The search for a replica's listening socket, of which the kernel sends no notification.
  private struct Search {
    let port: AwaitedPort
    var due: MeshInstant
    var pause: Duration = .milliseconds(50)
  }

  private static let pauseMax: Duration = .seconds(2)
  /// Each search enters a namespace, so the control plane makes few at a time.
  private static let batch: (countMax: Int, gap: Duration) = (16, .milliseconds(25))
  /// After this time, a replica that has survived a stop gets connections again.
  private static let stopTimeout: Duration = .seconds(600)

  private let host: any ContainerHost
  private let agenda: Agenda
  private var replicas: [String: Replica] = [:]
  private var searches: [String: Search] = [:]
  /// Why the last search failed, so that a lasting failure is logged once.
  private var searchProblem: String?

  init(_ host: any ContainerHost, _ agenda: Agenda) { (self.host, self.agenda) = (host, agenda) }

  var isEmpty: Bool { replicas.isEmpty }

  func record(_ facts: ContainerFacts, in paths: [String]) {
    let id: String = facts.id
    if replicas[id]?.facts.process != facts.process { forget(id) }
    guard facts.declaration?.service != nil else {
      forget(id)
      return host.declare(facts.declaration, in: paths)
    }
    // The ports of a range are opened on demand.
    let port = facts.declaration?.parsed?.ports.first { !$0.isRange }
    let hasListened: Bool = port == nil || replicas[id]?.hasListened == true
    replicas[id] = Replica(facts: facts, paths: paths, hasListened: hasListened)
    if let port, facts.health == nil, !hasListened, searches[id] == nil {
      let awaited = AwaitedPort(paths: paths, number: port.target, transport: port.transport.number)
      searches[id] = Search(port: awaited, due: host.now)
      search([id])
    }
    publish(id)
  }

  func forget(_ id: String) {
    (replicas[id], searches[id]) = (nil, nil)
    agenda.cancel(.stopping(id))
  }

  /// Stops new connections to a replica, and returns its service; nil for other containers.
  @discardableResult
  func drain(_ id: String) -> String? {
    guard let replica = replicas[id], !host.attachments(in: replica.paths).isEmpty else {
      return nil
    }
    if !agenda.isSet(.stopping(id)) {
      agenda.set(.stopping(id), after: Self.stopTimeout) { [unowned self] in publish(id) }
    }
    publish(id)
    return replica.facts.declaration?.service
  }

  private func publish(_ id: String) {
    guard let replica = replicas[id] else { return }
    var declaration: ContainerDeclaration? = replica.facts.declaration
    declaration?.state =
      agenda.isSet(.stopping(id))
      ? .stopping : replica.facts.health ?? (replica.hasListened ? .ready : .starting)
    host.declare(declaration, in: replica.paths)
  }

  private func search(_ ids: [String]) {
    for (id, listens) in zip(ids, areListening(ids.compactMap { searches[$0]?.port })) {
      if listens {
        searches[id] = nil
        replicas[id]?.hasListened = true
        publish(id)
      } else if let pause = searches[id]?.pause {
        searches[id]?.due = host.now.advanced(by: pause)
        searches[id]?.pause = min(pause * 1.25, Self.pauseMax)
      }
    }
    guard let next = searches.values.map(\.due).min() else { return }
    let delay: Duration = host.now.duration(to: max(next, host.now.advanced(by: Self.batch.gap)))
    agenda.set(.listeners, after: delay) { [unowned self] in
      // Some replicas never listen. Searches that come a little early share one wake-up.
      let due = searches.filter { $1.due <= host.now.advanced(by: $1.pause / 2) }
      search(due.sorted { $0.value.due < $1.value.due }.prefix(Self.batch.countMax).map(\.key))
    }
  }

  private func areListening(_ ports: [AwaitedPort]) -> [Bool] {
    do {
      let answers: [Bool] = try host.areListening(ports)
      searchProblem = nil
      return answers
    } catch {
      if exchange(&searchProblem, with: "\(error)") != "\(error)" {
        host.logger.warning(
          "cannot tell whether replicas listen; they get no connections yet",
          metadata: ["error": "\(error)"])
      }
      return ports.map { _ in false }
    }
  }
}
