// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import ContainerComponents
import ContainerRuntimeAPI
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
    case event(RuntimeEvent)
    case networkRemoved(id: String, name: String?)
  }

  private struct ContainerSummary: Decodable {
    let Id: String
    let State: String?
    let NetworkSettings: DockerContainer.Settings?
  }

  private struct Event: Decodable {
    struct EventActor: Decodable {
      let ID: String
      let Attributes: [String: String]?
    }

    let `Type`: String?
    let Action: String
    let Actor: EventActor

    /// The affected container's ID. For connect and disconnect events, the actor is the network.
    var container: String? {
      Action.hasSuffix("connect") ? Actor.Attributes?["container"] : Actor.ID
    }

    var update: Update? {
      guard let container, DockerName.isIdentifier(container) else { return nil }
      if self.Type == "network", !Action.hasSuffix("connect") {
        let name: String? = Actor.Attributes?["name"]
        return Action == "destroy" ? .networkRemoved(id: Actor.ID, name: name) : nil
      }
      let id: String = DockerName.short(container)
      return switch Action {
      case "kill": .event(.signalled(id, signal: Actor.Attributes?["signal"] ?? ""))
      case "die": .event(.exited(id))
      default: .event(.changed(id))
      }
    }
  }

  private static let filters: String =
    #"{"type":["container","network"],"event":["create","start","destroy","rename","connect","#
    + #""disconnect","health_status","kill","die","pause","unpause","update"]}"#

  /// Inspects a container by name or ID; nil if it does not exist. Docker blocks this call while
  /// the container is starting.
  func container(_ name: String) async throws -> DockerContainer? {
    try await fetch("/containers/\(FormParameters.encoded(name))/json")
  }

  /// Whether the container cannot be inspected for this long, as during its start.
  func isLocked(_ container: String, for time: Duration) async -> Bool {
    struct Anything: Decodable {}
    do {
      let _: Anything? = try await fetch("/containers/\(container)/json", timeout: time)
      return false
    } catch {
      return true
    }
  }

  /// Returns the IDs of all containers, the running ones first.
  func identifiers() async throws -> [String] {
    let all: [ContainerSummary] = try await fetch("/containers/json?all=1") ?? []
    return (all.filter { $0.State == "running" } + all.filter { $0.State != "running" }).map(\.Id)
  }

  func perform(_ command: RuntimeCommand, on container: String) async throws {
    switch command {
    case .start: try await post("/containers/\(container)/start", nil, timeout: .seconds(60))
    case .mark(let network, let name, let address):
      try await rewriteEndpoint(of: container, in: network) {
        AddressMark.marking($0, name: name, address: address)
      }
    case .renewProxyEndpoint(let new, let disconnectsFirst):
      let network: String = DockerProxyEndpointOptions.network
      if disconnectsFirst { try await disconnect(container, from: network) }
      if let new { try await connect(container, to: network, options: new.options) }
    }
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
          // Each event of a container or a network has these fields.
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
  private func connect(
    _ container: String, to network: String, options: [String: String]
  ) async throws {
    let endpoint: JSONValue = .object(["DriverOpts": .object(options.mapValues { .text($0) })])
    try await post(
      "/networks/\(network)/connect", ["Container": .text(container), "EndpointConfig": endpoint])
  }

  /// Changes the settings of an endpoint, unless its container runs.
  private func rewriteEndpoint(
    of container: String, in network: String, _ change: @Sendable (JSONValue) -> JSONValue
  ) async throws {
    guard let facts: JSONValue = try await fetch("/containers/\(container)/json"),
      facts["State"]["Running"] == .flag(false), facts["State"]["Status"] != .text("removing"),
      case let endpoint = facts["NetworkSettings"]["Networks"][network], endpoint != .null
    else { return }
    let network: String = FormParameters.encoded(network)
    func connect(_ settings: JSONValue) async throws {
      try await post(
        "/networks/\(network)/connect", ["Container": .text(container), "EndpointConfig": settings])
    }
    // Docker ignores new settings for an existing endpoint.
    try await disconnect(container, from: network)
    // A start in between gives the container an endpoint without its aliases, which is in the way.
    guard (try? await connect(change(endpoint))) == nil else { return }
    // If there is no such endpoint, the next step reports the real cause.
    try? await disconnect(container, from: network)
    do { try await connect(change(endpoint)) } catch {
      try await connect(endpoint)
      throw error
    }
  }

  private func disconnect(_ container: String, from network: String) async throws {
    try await post("/networks/\(network)/disconnect", ["Container": .text(container)])
  }

  private func post(
    _ path: String, _ members: [String: JSONValue]?, timeout: Duration = .seconds(10)
  ) async throws {
    do {
      _ = try await onThread { () throws(DockerError) in
        try with(timeout: timeout).send("POST", path, members.map(JSONValue.object))
      }
    } catch {
      throw ServiceError(.unavailable, "Docker rejected POST \(path): \(error.message)")
    }
  }

  /// Like `get`, without blocking.
  func fetch<Value: Decodable & Sendable>(
    _ path: String, timeout: Duration = .seconds(10)
  ) async throws -> Value? {
    try await fetch(timeout: timeout) { (docker) throws(DockerError) in try docker.get(path) }
  }

  func fetch<Value: Decodable & Sendable>(network name: String) async throws -> Value? {
    try await fetch(timeout: .seconds(10)) { (docker) throws(DockerError) in
      try docker.settings(ofNetwork: name)
    }
  }

  private func fetch<Value: Sendable>(
    timeout: Duration, _ request: @escaping @Sendable (DockerClient) throws(DockerError) -> Value?
  ) async throws -> Value? {
    do {
      return try await onThread { () throws(DockerError) -> Value? in
        try request(with(timeout: timeout))
      }
    } catch {
      throw ServiceError(
        .unavailable,
        error.hasNoListener
          ? "nothing listens on \(socketPath); start Docker, or set docker.engine"
          : "a request to Docker has failed: \(error.message)")
    }
  }
}
