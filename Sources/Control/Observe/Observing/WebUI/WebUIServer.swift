// SPDX-License-Identifier: Apache-2.0

import APICore
import APIServer
import FoundationEssentials
package import HTTPServer
package import Inet
package import Logging
import NIOCore
import NIOHTTP1
import Policy
import Queries

/// The web UI's listen address and access token.
package struct WebUIAccess: Sendable {
  package let address: Inet.SocketAddress
  /// The bearer token for data requests. Must never be logged.
  let token: String

  /// Generates a random 128-bit token.
  package init(at address: Inet.SocketAddress, random: inout some RandomNumberGenerator) {
    self.address = address
    token = (0..<32).map { _ in String(UInt8.random(in: 0..<16, using: &random), radix: 16) }
      .joined()
  }

  /// The URL to open. The token is in the fragment, which browsers do not send.
  var url: String {
    let host: String = address.address.bits == 0 ? "127.0.0.1" : "\(address.address)"
    return "http://\(host):\(address.port)/#token=\(token)"
  }

  /// Checks an `Authorization` header against the token in constant time.
  func admits(_ authorization: String?) -> Bool {
    let (given, wanted) = (Array((authorization ?? "").utf8), Array("Bearer \(token)".utf8))
    return given.count == wanted.count && zip(given, wanted).reduce(0) { $0 | $1.0 ^ $1.1 } == 0
  }
}

/// Serves the web UI over TCP. Static files are public; data requires the token.
package struct WebUIServer: Sendable {
  private enum Resource: String {
    case state = "/state"
    case snapshot = "/snapshot"
    case policies = "/policies"
    case verdict = "/verdict"
  }

  /// The Content-Security-Policy: same-origin resources only, and no framing.
  private static let policy: String =
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:;"
    + " base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

  private let service: any ObservedService
  private let api: APIRequestRouter
  private let access: WebUIAccess
  private let files: [String: (type: String, text: String)] = WebUIAssets.all
  private let logger: Logger
  package var limitLog = RecentlyLimitedClients()
  package var shutdown = ShutdownDeadline()

  package init(
    _ service: some ObservedService,
    _ access: WebUIAccess,
    logger: Logger
  ) {
    self.service = service
    api = APIRequestRouter(service)
    self.access = access
    self.logger = logger
  }

  /// Serves until the task is cancelled; throws if it cannot listen.
  package func run(onRunning: @escaping @Sendable () -> Void) async throws {
    let address: Inet.SocketAddress = access.address
    let server = HTTPServer(
      limiter: ConnectionLimiter(at: "\(address)", limitLog, logger), shutdown: shutdown,
      logger: logger,
      route: { request in
        var handler: RequestHandler = handler(for: request)
        handler.headers.add(name: "Content-Security-Policy", value: Self.policy)
        handler.headers.add(name: "X-Content-Type-Options", value: "nosniff")
        handler.headers.add(name: "Cache-Control", value: "no-store")
        return handler
      })
    try await server.run(
      at: .init(ipAddress: "\(address.address)", port: Int(address.port)), onListening: onRunning)
  }

  private func handler(for request: HTTPRequestHead) -> RequestHandler {
    // Reject host names to prevent DNS rebinding.
    guard let host = request.host, host == "localhost" || IPv4Address(host) != nil else {
      return .text("use this host's IP address or localhost in the URL\n", status: 403)
    }
    guard request.method == .GET else {
      return .text("the web UI is read-only\n", status: 405, headers: ["Allow": "GET"])
    }
    if let file = files[request.path] {
      return RequestHandler { _ in
        APIResponse(contentType: "\(file.type); charset=utf-8", body: Data(file.text.utf8))
      }
    }
    guard let resource = Resource(rawValue: request.path) else {
      return .text("there is no such path\n", status: 404)
    }
    guard access.admits(request.header("Authorization")) else {
      return .text(
        "`weft ui` prints the token\n", status: 401, headers: ["WWW-Authenticate": "Bearer"])
    }
    guard let query = FormParameters(encoded: request.query) else {
      return .text("the parameters are not URL-encoded\n", status: 400)
    }
    return RequestHandler { _ in try await read(resource, query) }
  }

  private func read(_ resource: Resource, _ query: FormParameters) async throws -> APIResponse {
    func value(_ name: String) -> String { query.values(of: name).first ?? "" }
    switch resource {
    case .state: return try await .json(WebUIState(of: service))
    case .snapshot where value("host").isEmpty: return try await call(API.pageSnapshot, ())
    case .snapshot:
      var remote = try ClusterQuery(API.pageSnapshot, (), hosts: [value("host")])
      remote.skipsSilentHosts = true
      return try await call(API.query, remote)
    case .policies: return try await call(API.listPolicies, ())
    case .verdict:
      let question = PolicyTestRequest(from: value("from"), to: value("to"), port: value("port"))
      return try await call(API.testPolicies, question)
    }
  }

  /// Passes on the JSON of this host's API without decoding it.
  private func call<Input, Output>(
    _ request: APIRequest<Input, Output>, _ input: Input
  ) async throws -> APIResponse {
    let parts: RequestParts = try request.input.encode(input)
    let head = HTTPRequestHead(
      version: .http1_1, method: HTTPMethod(rawValue: request.metadata.method.rawValue),
      uri: request.metadata.target(for: parts))
    return try await api.handler(for: head).respond(parts.body)
  }
}
