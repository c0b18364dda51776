// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerRuntimeAPI
import FoundationEssentials
import HTTPServer
import NIOHTTP1
import Synchronization

/// Answers the clients of the Docker socket from the latest list.
final class DockerSocket: Sendable {
  private struct Listener {
    let filters: DockerFilters
    let chunks: AsyncStream<Data>.Continuation
  }

  private struct State {
    /// Nil until the first list.
    var catalog: DockerCatalog?
    var recentEvents: [DockerEvent] = []
    var listeners: [UUID: Listener] = [:]
    var isClosing: Bool = false
    var hasEndedStreams: Bool = false
    /// When a client has last listed or inspected containers.
    var lastRead: ContinuousClock.Instant?
  }

  /// Current clients accept this version, and older ones negotiate their own.
  private static let apiVersion: String = "1.44"
  private static let version: String = "weft-\(Version.text)"
  private static let headers: HTTPHeaders = ["Api-Version": apiVersion, "Ostype": "linux"]
  private static let recentEventCountMax: Int = 256
  /// Clients list first and listen afterwards, so a new stream repeats the events of this long.
  private static let replaySeconds: Double = 5
  /// A client that is this many updates behind is disconnected, and lists again.
  private static let backlogMax: Int = 64
  private static let unavailable = DockerRefusal(
    503, "weftd is starting or stopping, and its list of containers is incomplete; try again")

  private let state = Mutex(State())
  /// In seconds since the Unix epoch.
  private let wallClock: @Sendable () -> Double

  init(wallClock: @escaping @Sendable () -> Double) { self.wallClock = wallClock }

  /// Updates the list. The first call causes no events.
  func publish(_ changes: [String: HostedContainer?]) {
    let (events, listeners): ([DockerEvent], [Listener]) = state.withLock { state in
      let isFirst: Bool = state.catalog == nil
      if isFirst { state.catalog = DockerCatalog() }
      guard let events = state.catalog?.apply(changes, at: wallClock()), !isFirst else {
        return ([], [])
      }
      state.recentEvents += events
      state.recentEvents.removeFirst(max(state.recentEvents.count - Self.recentEventCountMax, 0))
      return (events, Array(state.listeners.values))
    }
    for listener in listeners { Self.send(events, to: listener) }
  }

  /// Nil until the first list.
  var listForSuccessor: InheritedList? { state.withLock { $0.catalog }?.listForSuccessor }

  /// Ends the streams of events, and goes on answering other requests.
  func endStreams() {
    let listeners: [Listener] = state.withLock {
      $0.hasEndedStreams = true
      return Array($0.listeners.values)
    }
    for listener in listeners { listener.chunks.finish() }
  }

  /// Refuses further lists, and waits up to 2 s for clients to inspect what they have listed.
  /// Traefik would drop the routes of the containers that it fails to inspect.
  func close() async {
    state.withLock { $0.isClosing = true }
    endStreams()
    let quiet: Duration = .milliseconds(200)
    for _ in 1...40 {
      guard let last = state.withLock({ $0.lastRead }), last.duration(to: .now) < quiet else {
        break
      }
      try? await Task.sleep(for: quiet / 4)
    }
  }

  @Sendable func handler(for head: HTTPRequestHead) -> RequestHandler {
    let request = Result { () throws(DockerRefusal) in
      try DockerRequest(method: head.method.rawValue, path: head.path, query: head.query)
    }
    if case .success(.events(let filters, let since, let until)) = request, head.method == .GET,
      state.withLock({ $0.catalog != nil && !$0.isClosing })
    {
      var headers: HTTPHeaders = Self.headers
      headers.add(name: "Content-Type", value: "application/json")
      return .streaming(headers: headers) { self.events(filters, since: since, until: until) }
    }
    var handler = RequestHandler(headers: Self.headers) { _ in
      do { return try self.respond(to: request.get()) } catch let refusal as DockerRefusal {
        return try .json(["message": refusal.message], status: refusal.status)
      }
    }
    if case .failure(let refusal) = request, refusal.status == 405 {
      handler.headers.add(name: "Allow", value: "GET, HEAD")
    }
    return handler
  }

  /// For `events`, returns only the response's head.
  func respond(to request: DockerRequest) throws -> APIResponse {
    switch request {
    case .ping: return .text("OK")
    case .version:
      return try .json([
        "Version": Self.version, "ApiVersion": Self.apiVersion, "MinAPIVersion": "1.24",
        "Os": "linux",
      ])
    case .info: return try .json(catalog().info(version: Self.version))
    case .containers(let filter, let limit):
      let json: Data = try catalog(isListing: true)
        .containers(matching: filter, limit: limit, at: wallClock())
      return APIResponse(contentType: "application/json", body: json)
    case .container(let word): return try .json(catalog().container(word).dockerDetails)
    case .networks(let filter): return try .json(catalog().networks(matching: filter))
    case .network(let word): return try .json(catalog().network(word))
    case .events:
      _ = try catalog(isListing: true)
      return APIResponse(contentType: "application/json")
    }
  }

  private func catalog(isListing: Bool = false) throws(DockerRefusal) -> DockerCatalog {
    let catalog: DockerCatalog? = state.withLock {
      guard !isListing || !$0.isClosing else { return nil }
      $0.lastRead = .now
      return $0.catalog
    }
    guard let catalog else { throw Self.unavailable }
    return catalog
  }

  // MARK: Events

  func events(_ filters: DockerFilters, since: Double?, until: Double?) -> AsyncStream<Data> {
    let (stream, chunks) = AsyncStream.makeStream(
      of: Data.self, bufferingPolicy: .bufferingOldest(Self.backlogMax))
    let (id, listener, now) = (UUID(), Listener(filters: filters, chunks: chunks), wallClock())
    let start: Double = since ?? (until == nil ? now - Self.replaySeconds : 0)
    let end: Double = until ?? .infinity
    let hasEnded: Bool = state.withLock {
      Self.send($0.recentEvents.filter { $0.time >= start && $0.time <= end }, to: listener)
      $0.listeners[id] = listener
      return $0.hasEndedStreams
    }
    let timer: Task<Void, Never>? = until.map { end in
      Task {
        try? await Task.sleep(for: .seconds(max(end - now, 0)))
        chunks.finish()
      }
    }
    chunks.onTermination = { _ in
      timer?.cancel()
      self.state.withLock { $0.listeners[id] = nil }
    }
    if hasEnded { chunks.finish() }
    return stream
  }

  /// Ends the stream of a client that would otherwise miss an event.
  private static func send(_ events: [DockerEvent], to listener: Listener) {
    var lines = Data()
    for event in events where event.matches(listener.filters) {
      lines.append(event.json.encoded)
      lines.append(UInt8(ascii: "\n"))
    }
    if !lines.isEmpty, case .dropped = listener.chunks.yield(lines) { listener.chunks.finish() }
  }
}
