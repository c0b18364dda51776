// SPDX-License-Identifier: Apache-2.0

import Logging
import APICore
package import Components
package import ControlPlane
import HostNetwork
package import Policy

/// Passes the declarations of running containers to the control plane, with each replica's state.
package actor ReplicaTracker {
  /// What a runtime reports of a running container.
  package struct Observation: Equatable, Sendable {
    let declaration: ContainerDeclaration?
    /// The paths that may lead to the container's network namespace.
    let namespaces: [String]
    /// The container's PID, which distinguishes its runs.
    let process: Int32
    /// The health check's result; nil without a check, when a replica is ready once it listens.
    let health: ContainerDeclaration.ReplicaState?

    package init(
      _ declaration: ContainerDeclaration?, namespaces: [String], process: Int32,
      health: ContainerDeclaration.ReplicaState?
    ) {
      (self.declaration, self.namespaces) = (declaration, namespaces)
      (self.process, self.health) = (process, health)
    }
  }

  private struct Replica {
    var observation: Observation
    var hasListened: Bool = false
    /// Whether polling for a listening socket has been started.
    var isPolled: Bool = false
    var isStopping: Bool = false
  }

  /// One run of a container, and the port at which it is expected to listen.
  fileprivate struct AwaitedPort: Sendable {
    let id: String
    let observation: Observation
    let number: UInt16
    let transport: UInt8
  }

  private static let pollIntervalMax: Duration = .seconds(2)
  /// After this time, a replica that has survived a stop gets connections again.
  private static let stopTimeout: Duration = .seconds(600)

  private let control: ControlPlane
  private var replicas: [String: Replica] = [:]
  /// The replicas that still do not listen after the polling has slowed to `pollIntervalMax`.
  /// Some never will, so one timer polls them all.
  private var overdue: [AwaitedPort] = []
  /// Why the last check for listening sockets failed, so that a lasting failure is logged once.
  private var queryProblem: String?

  package init(_ control: ControlPlane) { self.control = control }

  var isEmpty: Bool { replicas.isEmpty }

  /// Returns false if the container is not on the overlay.
  @discardableResult
  package func record(_ seen: Observation, of id: String) async throws(ControlPlaneError) -> Bool {
    guard seen.declaration?.service != nil else {
      return try await control.declare(seen.declaration, inNamespaces: seen.namespaces)
    }
    if replicas[id]?.observation.process != seen.process {
      replicas[id] = Replica(observation: seen)
    }
    replicas[id]?.observation = seen
    if seen.health == nil { await watchForListener(id, seen) }
    return try await publish(id)
  }

  package func forget(_ id: String) { replicas[id] = nil }

  /// Stops new connections to a replica, and returns its service; nil for other containers.
  func drain(_ id: String) async -> String? {
    guard let replica = replicas[id] else { return nil }
    replicas[id]?.isStopping = true
    if !replica.isStopping { Task { await resume(id, process: replica.observation.process) } }
    return await publishOrLog(id) ? replica.observation.declaration?.service : nil
  }

  private func resume(_ id: String, process: Int32) async {
    try? await Task.sleep(for: Self.stopTimeout)
    guard replicas[id]?.observation.process == process else { return }
    replicas[id]?.isStopping = false
    await publishOrLog(id)
  }

  /// Returns false if the state was not published.
  @discardableResult
  private func publishOrLog(_ id: String) async -> Bool {
    do { return try await publish(id) } catch {
      await control.logger.warning(
        "cannot update the state of a replica",
        metadata: ["container": "\(id.prefix(12))", "error": "\(error)"])
      return false
    }
  }

  private func publish(_ id: String) async throws(ControlPlaneError) -> Bool {
    guard let replica = replicas[id] else { return false }
    var declaration: ContainerDeclaration? = replica.observation.declaration
    declaration?.state =
      replica.isStopping
      ? .stopping : replica.observation.health ?? (replica.hasListened ? .ready : .starting)
    return try await control.declare(declaration, inNamespaces: replica.observation.namespaces)
  }

  /// Watches the service's first single port, as the ports of a range are opened on demand.
  private func watchForListener(_ id: String, _ seen: Observation) async {
    guard isStarting(id, seen), let ports = seen.declaration?.parsed?.ports else { return }
    guard let port = ports.first(where: { !$0.isRange }) else {
      replicas[id]?.hasListened = true
      return
    }
    let awaited = AwaitedPort(
      id: id, observation: seen, number: port.target, transport: port.transport.number)
    _ = await recordListeners(among: [awaited])
    guard isStarting(id, seen), replicas[id]?.isPolled == false else { return }
    replicas[id]?.isPolled = true
    Task { await poll(awaited) }
  }

  private func poll(_ awaited: AwaitedPort) async {
    var pause: Duration = .milliseconds(50)
    while pause < Self.pollIntervalMax {
      try? await Task.sleep(for: pause)
      await publishListeners(among: [awaited])
      guard isStarting(awaited.id, awaited.observation) else { return }
      pause = pause * 1.25
    }
    overdue.append(awaited)
    if overdue.count == 1 { await pollOverdue() }
  }

  private func pollOverdue() async {
    while !overdue.isEmpty {
      try? await Task.sleep(for: Self.pollIntervalMax)
      await publishListeners(among: overdue)
      overdue.removeAll { !isStarting($0.id, $0.observation) }
    }
  }

  private func publishListeners(among ports: [AwaitedPort]) async {
    for id in await recordListeners(among: ports) { await publishOrLog(id) }
  }

  /// Returns the replicas that have begun to listen.
  private func recordListeners(among ports: [AwaitedPort]) async -> [String] {
    let queries: [(port: AwaitedPort, query: ListenerQuery)] = await control.queries(for: ports)
    let answers: [Bool] = await run(queries.map { $0.query })
    var ready: [String] = []
    for ((port, _), listens) in zip(queries, answers)
    where listens && isStarting(port.id, port.observation) {
      replicas[port.id]?.hasListened = true
      ready.append(port.id)
    }
    return ready
  }

  /// Returns whether each port has a listening socket. Empty after a failure, which is logged.
  private func run(_ queries: [ListenerQuery]) async -> [Bool] {
    do {
      let answers: [Bool] = try ListenerQuery.run(queries)
      queryProblem = nil
      return answers
    } catch {
      guard queryProblem != "\(error)" else { return [] }
      queryProblem = "\(error)"
      await control.logger.warning(
        "cannot tell whether replicas listen; they get no connections yet",
        metadata: ["error": "\(error)"])
      return []
    }
  }

  /// Whether this run of the container has neither listened nor ended.
  private func isStarting(_ id: String, _ seen: Observation) -> Bool {
    guard let replica = replicas[id] else { return false }
    return replica.observation.process == seen.process && !replica.hasListened
      && NamespaceSymlinks.lives(seen.process)
  }
}

extension ControlPlane {
  /// Omits the containers that are not attached yet.
  fileprivate func queries(
    for ports: [ReplicaTracker.AwaitedPort]
  ) -> [(port: ReplicaTracker.AwaitedPort, query: ListenerQuery)] {
    ports.compactMap { port in
      networkStack(inNamespaces: port.observation.namespaces)?
        .listenerQuery(port: port.number, transport: port.transport).map { (port, $0) }
    }
  }
}

extension ContainerDeclaration.ReplicaState {
  /// Converts the health status of Docker or podman; nil if the container has no check.
  package init?(health: String?) {
    switch health {
    case "starting": self = .starting
    case "healthy": self = .ready
    case "unhealthy": self = .failing
    default: return nil
    }
  }
}
