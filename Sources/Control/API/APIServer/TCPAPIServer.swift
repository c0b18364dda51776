// SPDX-License-Identifier: Apache-2.0

package import HTTPServer
package import Inet
package import Logging
import NIOCore
import NIOHTTP1

/// Serves the API over TCP: either the full API on loopback, or read-only status and metrics on any
/// address.
package struct TCPAPIServer: Sendable {
  private let routes: APIRequestRouter
  private let address: Inet.SocketAddress
  private let logger: Logger
  package var limitLog = RecentlyLimitedClients()
  package var shutdown = ShutdownDeadline()

  package init(
    _ service: some ControlService, at address: Inet.SocketAddress, isReadOnly: Bool, logger: Logger
  ) {
    routes = APIRequestRouter(service, isReadOnly: isReadOnly)
    self.address = address
    self.logger = logger
  }

  /// Serves until the task is cancelled; throws if it cannot listen.
  package func run(onRunning: @escaping @Sendable () -> Void) async throws {
    let server = HTTPServer(
      limiter: ConnectionLimiter(at: "\(address)", limitLog, logger), shutdown: shutdown,
      logger: logger,
      route: handler)
    try await server.run(
      at: .init(ipAddress: "\(address.address)", port: Int(address.port)), onListening: onRunning)
  }

  private func handler(for request: HTTPRequestHead) -> RequestHandler {
    guard !isCrossSiteRequest(request) else {
      return .text(
        "requests of web pages are refused; ask for \(address) without the header Origin\n",
        status: 403)
    }
    return routes.handler(for: request)
  }

  /// Detects requests that a web page made through a local browser (CSRF or DNS rebinding).
  private func isCrossSiteRequest(_ request: HTTPRequestHead) -> Bool {
    let site: String? = request.headers.first(name: "Sec-Fetch-Site")
    if request.header("Origin") != nil || site ?? "none" != "none" { return true }
    // Check `Host` only on loopback: remote clients may use any name for this host.
    guard address.address.bits >> 24 == 127, let host = request.host else { return false }
    return host != "localhost" && IPv4Address(host) == nil
  }
}
