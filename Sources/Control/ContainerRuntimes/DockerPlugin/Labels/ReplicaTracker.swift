// SPDX-License-Identifier: Apache-2.0

import APICore
package import Components
package import ControlPlane
import HostNetwork
import Inet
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

  /// After this time, a replica that has survived a stop gets connections again.
  private static let stopTimeout: Duration = .seconds(600)

  private let control: ControlPlane
  private var replicas: [String: Replica] = [:]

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
    if seen.health == nil, await awaitsListening(id, seen), replicas[id]?.isPolled == false {
      replicas[id]?.isPolled = true
      Task { await poll(id, seen) }
    }
    return try await publish(id)
  }

  package func forget(_ id: String) { replicas[id] = nil }

  /// Stops new connections to a replica, and returns its service; nil for other containers.
  func drain(_ id: String) async -> String? {
    guard let replica = replicas[id] else { return nil }
    replicas[id]?.isStopping = true
    if !replica.isStopping { Task { await resume(id, process: replica.observation.process) } }
    return (try? await publish(id)) == true ? replica.observation.declaration?.service : nil
  }

  private func resume(_ id: String, process: Int32) async {
    try? await Task.sleep(for: Self.stopTimeout)
    guard replicas[id]?.observation.process == process else { return }
    replicas[id]?.isStopping = false
    _ = try? await publish(id)
  }

  private func publish(_ id: String) async throws(ControlPlaneError) -> Bool {
    guard let replica = replicas[id] else { return false }
    var declaration: ContainerDeclaration? = replica.observation.declaration
    declaration?.state =
      replica.isStopping
      ? .stopping : replica.observation.health ?? (replica.hasListened ? .ready : .starting)
    return try await control.declare(declaration, inNamespaces: replica.observation.namespaces)
  }

  private func poll(_ id: String, _ seen: Observation) async {
    var pause: Duration = .milliseconds(50)
    repeat {
      try? await Task.sleep(for: pause)
      pause = min(pause * 1.25, .seconds(2))
    } while await awaitsListening(id, seen)
    if replicas[id]?.hasListened == true { _ = try? await publish(id) }
  }

  /// Checks the service's first single port, as the ports of a range are opened on demand. Returns
  /// false once the replica listens or has ended.
  private func awaitsListening(_ id: String, _ seen: Observation) async -> Bool {
    let stack: NetworkStack? = await control.networkStack(inNamespaces: seen.namespaces)
    guard replicas[id]?.observation.process == seen.process, replicas[id]?.hasListened == false,
      NamespaceSymlinks.lives(seen.process), let ports = seen.declaration?.parsed?.ports
    else { return false }
    if let port = ports.first(where: { !$0.isRange }) {
      let addresses: [UnderlayAddress]? = try? stack?.listenAddresses(
        port: port.target, transport: port.transport.number)
      guard addresses?.contains(where: { !$0.isLoopback }) == true else { return true }
    }
    replicas[id]?.hasListened = true
    return false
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
