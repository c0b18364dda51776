// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import Dispatch
import DockerClient
import FoundationEssentials
import Inet
import Synchronization

// The daemon's requests to Docker.
extension DockerClient {
  /// A client that remembers which process serves the socket, since weftd asks twice a second.
  static func forDaemon(socketPath: String) -> DockerClient {
    let activation = Mutex(SocketActivation())
    return DockerClient(socketPath: socketPath) { path in
      activation.withLock { $0.wouldStartService(at: path) }
    }
  }

  /// An item of the Docker event stream.
  enum Update: Sendable {
    /// The stream was opened; earlier events may have been missed.
    case connected
    /// An event occurred for the container with this ID.
    case changed(String)
    case signalled(String, signal: String)
    case exited(String)
  }

  private struct ContainerSummary: Decodable {
    let Id: String
    let NetworkSettings: DockerContainer.Settings?
  }

  private struct Event: Decodable {
    struct EventActor: Decodable {
      let ID: String
      let Attributes: [String: String]?
    }

    let Action: String
    let Actor: EventActor

    /// The affected container's ID. For connect and disconnect events, the actor is the network.
    var container: String? {
      Action.hasSuffix("connect") ? Actor.Attributes?["container"] : Actor.ID
    }

    var update: Update? {
      guard let container, DockerName.isIdentifier(container) else { return nil }
      return switch Action {
      case "kill": .signalled(container, signal: Actor.Attributes?["signal"] ?? "")
      case "die": .exited(container)
      default: .changed(container)
      }
    }
  }

  private static let filters: String =
    #"{"type":["container","network"],"event":["create","start","destroy","rename","connect","#
    + #""disconnect","health_status","kill","die","pause","unpause"]}"#

  /// Inspects a container by name or ID; nil if it does not exist. Docker blocks this call while
  /// the container is starting.
  func container(_ name: String) async throws -> DockerContainer? {
    try await fetch("/containers/\(FormParameters.encoded(name))/json")
  }

  /// Returns the IDs of running containers.
  func running() async throws -> [String] {
    let listed: [ContainerSummary]? = try await fetch("/containers/json")
    return listed?.map(\.Id) ?? []
  }

  /// Returns the IDs of containers whose exit code indicates a failed start.
  func failed() async throws -> [String] {
    let filters: String = FormParameters.encoded(#"{"exited":["128","255"]}"#)
    let listed: [ContainerSummary]? = try await fetch("/containers/json?all=1&filters=\(filters)")
    return listed?.map(\.Id) ?? []
  }

  func start(_ container: String) async throws {
    try await post("/containers/\(container)/start", nil)
  }

  /// Returns the endpoints of all containers, including stopped ones, by container ID and network
  /// name.
  func endpoints() async throws -> [String: [String: DockerContainer.Endpoint]] {
    let listed: [ContainerSummary] = try await fetch("/containers/json?all=1") ?? []
    return Dictionary(listed.map { ($0.Id, $0.NetworkSettings?.Networks ?? [:]) }) { $1 }
  }

  func networks() async throws -> [JSONValue] { try await fetch("/networks") ?? [] }

  func hasNetwork(_ identifier: String) async throws -> Bool {
    let listed: ContainerSummary? = try await fetch(
      "/networks/\(FormParameters.encoded(identifier))")
    return listed != nil
  }

  /// Returns the subnets of all networks. Throws unless the engine is a manager of a healthy swarm.
  func subnetsOfManager() async throws -> [IPv4Prefix] {
    let _: JSONValue? = try await fetch("/nodes")
    return try await networks().flatMap { $0["IPAM"]["Config"].elements }
      .compactMap { IPv4Prefix($0["Subnet"].string ?? "") }
  }

  /// Streams Docker events. The stream ends if Docker exits or the buffer overflows.
  func updates() -> AsyncStream<Update> {
    AsyncStream(bufferingPolicy: .bufferingOldest(4096)) { continuation in
      let isOver = Atomic(false)
      continuation.onTermination = { _ in isOver.store(true, ordering: .relaxed) }
      DispatchQueue(label: "weft.docker").async {
        var updates: [Update] = [.connected]
        events(matching: Self.filters) { lines in
          updates += lines.compactMap { try? JSONCoding.decode(Event.self, from: Data($0)).update }
          for one in updates {
            guard case .enqueued = continuation.yield(one) else { return false }
          }
          updates = []
          return !isOver.load(ordering: .relaxed)
        }
        continuation.finish()
      }
    }
  }

  /// Connects a container to a network with driver options. Replaces a stopped container's existing
  /// endpoint.
  func connect(
    _ container: String, to network: String, options: [String: String]
  ) async throws {
    let endpoint: JSONValue = .object(["DriverOpts": .object(options.mapValues { .text($0) })])
    try await post(
      "/networks/\(network)/connect", ["Container": .text(container), "EndpointConfig": endpoint])
  }

  /// Changes the settings of a stopped container's endpoint. Returns false for a running container.
  func rewriteEndpoint(
    of container: String, in network: String, _ change: @Sendable (JSONValue) -> JSONValue
  ) async throws -> Bool {
    guard let facts: JSONValue = try await fetch("/containers/\(container)/json"),
      facts["State"]["Running"] == .flag(false), facts["State"]["Status"] != .text("removing"),
      case let endpoint = facts["NetworkSettings"]["Networks"][network], endpoint != .null
    else { return false }
    let network: String = FormParameters.encoded(network)
    func connect(_ settings: JSONValue) async throws {
      try await post(
        "/networks/\(network)/connect", ["Container": .text(container), "EndpointConfig": settings])
    }
    // Docker ignores new settings for an existing endpoint.
    try await disconnect(container, from: network)
    guard (try? await connect(change(endpoint))) == nil else { return true }
    // A start in between gives the container an endpoint without its aliases.
    try? await disconnect(container, from: network)
    do { try await connect(change(endpoint)) } catch {
      try await connect(endpoint)
      throw error
    }
    return true
  }

  func disconnect(_ container: String, from network: String) async throws {
    try await post("/networks/\(network)/disconnect", ["Container": .text(container)])
  }

  private func post(_ path: String, _ members: [String: JSONValue]?) async throws {
    do {
      _ = try await onThread { () throws(DockerError) in
        try with(timeout: .seconds(10))
          .send("POST", path, members.map(JSONValue.object))
      }
    } catch {
      throw ServiceError(.unavailable, "Docker rejected POST \(path): \(error.message)")
    }
  }

  /// Like `get`, without blocking.
  func fetch<Value: Decodable & Sendable>(
    _ path: String, timeout: Duration = .seconds(10)
  ) async throws -> Value? {
    do {
      return try await onThread { () throws(DockerError) -> Value? in
        try with(timeout: timeout).get(path)
      }
    } catch {
      throw ServiceError(
        .unavailable,
        "Docker does not answer as expected on \(socketPath); start it, or set docker.engine")
    }
  }
}
