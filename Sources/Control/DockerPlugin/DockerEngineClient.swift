// SPDX-License-Identifier: Apache-2.0

import ControlAPI
import ControlClient
import Dispatch
import FoundationEssentials
import Inet
import Reports
import Synchronization

/// Docker's own API.
struct DockerEngineClient: Sendable {
  /// What is heard of it.
  enum Update: Sendable {
    /// From now on all changes are heard; earlier ones may have been missed.
    case connected
    /// Something happened to the container of this identifier.
    case changed(String)
  }

  /// The socket of its API.
  let socketPath: String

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

    /// Those that connect and disconnect are events of a network.
    var container: String? {
      Action.hasSuffix("connect") ? Actor.Attributes?["container"] : Actor.ID
    }
  }

  private static let filters: String =
    #"{"type":["container","network"],"event":["create","start","destroy","rename","connect"]}"#

  /// A container by its name or identifier; nil if there is none.
  ///
  /// Docker answers for one that is being started only when that is over.
  func container(_ name: String) async throws(ServiceError) -> DockerContainer? {
    try await get("/containers/\(FormParameters.encoded(name))/json")
  }

  /// The identifiers of the containers that run.
  func running() async throws(ServiceError) -> [String] {
    let listed: [ContainerSummary]? = try await get("/containers/json")
    return listed?.map(\.Id) ?? []
  }

  /// The identifiers of the containers that have ended with the code of a failed start.
  func failed() async throws(ServiceError) -> [String] {
    let filters: String = FormParameters.encoded(#"{"exited":["128","255"]}"#)
    let listed: [ContainerSummary]? = try await get("/containers/json?all=1&filters=\(filters)")
    return listed?.map(\.Id) ?? []
  }

  /// Starts a container.
  func start(_ container: String) async throws(ServiceError) {
    try await post("/containers/\(container)/start", nil)
  }

  /// The endpoints of all containers, those that do not run too, each by its network's name.
  func endpoints() async throws(ServiceError) -> [String: [String: DockerContainer.Endpoint]] {
    let listed: [ContainerSummary] = try await get("/containers/json?all=1") ?? []
    return Dictionary(listed.map { ($0.Id, $0.NetworkSettings?.Networks ?? [:]) }) { $1 }
  }

  /// Whether there is a network.
  func hasNetwork(_ identifier: String) async throws(ServiceError) -> Bool {
    let listed: ContainerSummary? = try await get("/networks/\(FormParameters.encoded(identifier))")
    return listed != nil
  }

  /// The subnets of all networks; throws unless it is a manager of a swarm that works.
  func subnetsOfManager() async throws(ServiceError) -> [IPv4Prefix] {
    let _: JSONValue? = try await get("/nodes")
    let networks: [JSONValue] = try await get("/networks") ?? []
    return networks.flatMap { $0["IPAM"]["Config"].elements }
      .compactMap { IPv4Prefix($0["Subnet"].string ?? "") }
  }

  /// What happens from now on; it ends when Docker does, or if news are not taken in time.
  func news() -> AsyncStream<Update> {
    let exchange = HTTPExchange(
      socketPath: socketPath, timeout: .seconds(2), responseLengthMax: 4 << 20)
    return AsyncStream(bufferingPolicy: .bufferingOldest(4096)) { continuation in
      let isOver = Atomic(false)
      continuation.onTermination = { _ in isOver.store(true, ordering: .relaxed) }
      DispatchQueue(label: "weft.docker").async {
        var news: [Update] = [.connected]
        try? exchange.track("/events?filters=\(FormParameters.encoded(Self.filters))") { lines in
          news += lines.compactMap { try? JSONCoding.decode(Event.self, from: Data($0)).container }
            .filter { DockerName.isIdentifier($0) }.map { .changed($0) }
          for one in news { guard case .enqueued = continuation.yield(one) else { return false } }
          news = []
          return !isOver.load(ordering: .relaxed)
        }
        continuation.finish()
      }
    }
  }

  /// Puts a container on a network, with options for the driver; if it is stopped, also anew.
  func connect(
    _ container: String, to network: String, options: [String: String]
  ) async throws(ServiceError) {
    let endpoint: JSONValue = .object(["DriverOpts": .object(options.mapValues { .text($0) })])
    try await post(
      "/networks/\(network)/connect", ["Container": .text(container), "EndpointConfig": endpoint])
  }

  /// Takes a container off a network.
  func disconnect(_ container: String, from network: String) async throws(ServiceError) {
    try await post("/networks/\(network)/disconnect", ["Container": .text(container)])
  }

  private func post(_ path: String, _ members: [String: JSONValue]?) async throws(ServiceError) {
    let body: [UInt8]? = members.flatMap { try? Array(JSONCoding.compact(JSONValue.object($0))) }
    let answer: HTTPClientResponse? = await send("POST", path, body)
    if let answer, answer.status < 400 { return }
    let said: JSONValue? = try? JSONCoding.decode(JSONValue.self, from: Data(answer?.body ?? []))
    throw ServiceError(
      .unavailable,
      "Docker rejected POST \(path): \(said?["message"].string ?? "it does not answer")")
  }

  private func send(
    _ method: String, _ path: String, _ body: [UInt8]? = nil
  ) async -> HTTPClientResponse? {
    let exchange = HTTPExchange(
      socketPath: socketPath, timeout: .seconds(10), responseLengthMax: 16 << 20)
    return await withCheckedContinuation { continuation in
      // A queue of its own gets a thread, however many others wait.
      DispatchQueue(label: "weft.docker").async {
        continuation.resume(
          returning: try? exchange.send(
            method, path, body == nil ? [] : [("Content-Type", "application/json")], body: body))
      }
    }
  }

  private func get<Value: Decodable>(_ path: String) async throws(ServiceError) -> Value? {
    let answer: HTTPClientResponse? = await send("GET", path)
    guard answer?.status != 404 else { return nil }
    guard let answer, answer.status == 200,
      let value = try? JSONCoding.decode(Value.self, from: Data(answer.body))
    else {
      throw ServiceError(
        .unavailable,
        "Docker does not answer as expected on \(socketPath); start it, or set docker.engine")
    }
    return value
  }
}
