// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
package import Inet
package import Logging
import NIOCore
import NIOHTTP1
import Reports

/// Where the live page is, and what opens it.
package struct WebUIAccess: Sendable {
  /// Where it is served.
  package let address: Inet.SocketAddress
  /// A secret, which is never logged.
  let token: String

  /// With a token of 128 bits.
  package init(at address: Inet.SocketAddress, random: inout some RandomNumberGenerator) {
    self.address = address
    token = (0..<32).map { _ in String(UInt8.random(in: 0..<16, using: &random), radix: 16) }
      .joined()
  }

  /// For a browser, which sends nobody what follows the `#`.
  var url: String {
    let host: String = address.address.bits == 0 ? "127.0.0.1" : "\(address.address)"
    return "http://\(host):\(address.port)/#token=\(token)"
  }

  /// Whether the value of a header `Authorization` has the token; in the same time wherever it
  /// differs.
  func admits(_ authorization: String?) -> Bool {
    let (given, wanted) = (Array((authorization ?? "").utf8), Array("Bearer \(token)".utf8))
    return given.count == wanted.count && zip(given, wanted).reduce(0) { $0 | $1.0 ^ $1.1 } == 0
  }
}

/// The live page at a port of TCP: its files for anybody, and the state for who has the token.
package struct WebUIServer: Sendable {
  /// Nothing but its own files is loaded or run, and no other page may frame it.
  private static let policy: String =
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:;"
    + " base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

  private let service: any ControlService & ServiceReporting & FlowMonitoringService
  private let access: WebUIAccess
  private let files: [String: (type: String, text: String)]
  private let logger: Logger
  /// Where it says who has used up a share of the connections.
  package var limitLog = ConnectionLimitLog()
  package var shutdown = ShutdownDeadline()

  /// A server that is not yet running; `files` are by their paths.
  package init(
    _ service: some ControlService & ServiceReporting & FlowMonitoringService,
    _ access: WebUIAccess,
    files: [String: (type: String, text: String)], logger: Logger
  ) {
    self.service = service
    self.access = access
    self.files = files
    self.logger = logger
  }

  /// Serves until the task is cancelled; throws if it cannot listen.
  package func run(onRunning: @escaping @Sendable () -> Void) async throws {
    let address: Inet.SocketAddress = access.address
    let server = HTTPServer(
      shares: ConnectionLimiter(at: "\(address)", limitLog, logger), shutdown: shutdown,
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
    // Any site can have a name of its own lead here (DNS rebinding), but not an address.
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
    guard request.path == "/state" else { return .text("there is no such path\n", status: 404) }
    guard access.admits(request.header("Authorization")) else {
      return .text(
        "`weft ui` prints the token\n", status: 401, headers: ["WWW-Authenticate": "Bearer"])
    }
    return RequestHandler { _ in try await .json(WebUIState(of: service)) }
  }
}
