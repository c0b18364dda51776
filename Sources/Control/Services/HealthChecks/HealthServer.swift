// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import FoundationEssentials
internal import HTTPServer
package import Logging
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

/// The HTTP response to a load balancer's health check on one port.
package struct HealthResponse: Equatable, Sendable {
  /// Whether the load balancer should send traffic to this host.
  let isHealthy: Bool
  /// The status reported at `/livez`.
  let isAlive: Bool
  /// The value of the `X-Load-Balancing-Endpoint-Weight` header, if any.
  let weight: Int?
  /// The JSON response body.
  let body: String

  /// `isAlive` defaults to `isHealthy`.
  package init(isHealthy: Bool, isAlive: Bool? = nil, weight: Int? = nil, body: String) {
    self.isHealthy = isHealthy
    self.isAlive = isAlive ?? isHealthy
    self.weight = weight
    self.body = body
  }

  fileprivate func handler(for request: HTTPRequestHead) -> RequestHandler {
    let isGood: Bool = request.path.hasPrefix("/livez") ? isAlive : isHealthy
    var headers: HTTPHeaders = ["X-Content-Type-Options": "nosniff"]
    if let weight { headers.add(name: "X-Load-Balancing-Endpoint-Weight", value: "\(weight)") }
    return RequestHandler(headers: headers) { [body] _ in
      APIResponse(
        status: isGood ? 200 : 503, contentType: "application/json", body: Data(body.utf8))
    }
  }
}

/// Answers load balancers' HTTP health checks on all host addresses.
package final class HealthServer: Sendable {
  private typealias Update = (ports: Set<UInt16>, then: @Sendable ([UInt16]) -> Void)

  private let answers: Mutex<[UInt16: HealthResponse]> = Mutex([:])
  private let portUpdates: AsyncStream<Update>.Continuation
  private let bindAddresses: [String]
  private let limiter: ConnectionLimiter
  private let logger: Logger

  /// Creates an idle server, which is dual-stack if `hasIPv6` and the kernel has IPv6.
  package init(hasIPv6: Bool, logger: Logger) {
    self.logger = logger
    bindAddresses = hasIPv6 ? ["::", "0.0.0.0"] : ["0.0.0.0"]
    limiter = ConnectionLimiter(at: "the health check ports", RecentlyLimitedClients(), logger)
    let stream: AsyncStream<Update>
    (stream, portUpdates) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    Task { await apply(stream) }
  }

  /// Replaces the served ports and their responses. `then` receives the ports that could not be
  /// bound, unless a later call supersedes this one.
  package func serve(
    _ wanted: [UInt16: HealthResponse], then: @escaping @Sendable ([UInt16]) -> Void
  ) {
    answers.withLock { $0 = wanted }
    portUpdates.yield((Set(wanted.keys), then))
  }

  private func apply(_ stream: AsyncStream<Update>) async {
    var listeners: [UInt16: Task<Void, Never>] = [:]
    for await (ports, then) in stream {
      for (port, listener) in listeners where !ports.contains(port) {
        listener.cancel()
        await listeners.removeValue(forKey: port)?.value
      }
      for port in ports.subtracting(listeners.keys) { listeners[port] = await listen(at: port) }
      then(ports.subtracting(listeners.keys).sorted())
    }
  }

  /// Returns nil if the port cannot be bound.
  private func listen(at port: UInt16) async -> Task<Void, Never>? {
    let shutdown = ShutdownDeadline(gracePeriod: .milliseconds(200))
    let server = HTTPServer(limiter: limiter, shutdown: shutdown, logger: logger) {
      [self] request in
      answers.withLock { $0[port] }?.handler(for: request) ?? .text("closing\n", status: 503)
    }
    for address in bindAddresses {
      let (bound, signal) = AsyncStream<Void>.makeStream()
      let listener: Task<Void, Never> = Task {
        try? await server.run(at: .init(ipAddress: address, port: Int(port))) { signal.yield() }
        signal.finish()
      }
      for await _ in bound { return listener }
    }
    return nil
  }
}
