// SPDX-License-Identifier: Apache-2.0

import HTTPTypes
import HummingbirdCore
package import Inet
package import Logging
import NIOCore
import ServiceLifecycle

/// Where the live page is, and what opens it.
package struct PageAccess: Sendable {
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
package struct PageServer: Sendable {
  /// Nothing but its own files is loaded or run, and no other page may frame it.
  private static let policy: String =
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:;"
    + " base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

  private let service: any ControlService & ClusterControl & FlowControl
  private let access: PageAccess
  private let files: [String: (type: String, text: String)]
  private let logger: Logger
  /// Where it says who has used up a share of the connections.
  package var crowding: Crowding = Crowding()

  /// A server that is not yet running; `files` are by their paths.
  package init(
    _ service: some ControlService & ClusterControl & FlowControl, _ access: PageAccess,
    files: [String: (type: String, text: String)], logger: Logger
  ) {
    self.service = service
    self.access = access
    self.files = files
    self.logger = logger
  }

  /// Serves until the service group stops it; throws if it cannot listen.
  package func run(onRunning: @escaping @Sendable () -> Void) async throws {
    let address: Inet.SocketAddress = access.address
    try await ControlServer.server(
      at: .hostname("\(address.address)", port: Int(address.port)), idleTimeout: .seconds(10),
      logger: logger, shares: ClientShares(at: "\(address)", crowding, logger),
      { request in
        var response: Response = try await response(to: request)
        response.headers[.contentSecurityPolicy] = Self.policy
        response.headers[.xContentTypeOptions] = "nosniff"
        response.headers[.cacheControl] = "no-store"
        return response
      }, onRunning: { _ in onRunning() }
    ).run()
  }

  private func response(to request: Request) async throws -> Response {
    // Any site can have a name of its own lead here (DNS rebinding), but not an address.
    let host: String = (request.head.authority ?? "").prefix { $0 != ":" }.lowercased()
    guard host == "localhost" || IPv4Address(host) != nil else {
      return ControlRoutes.text("ask for this host by its address, or as localhost\n", .forbidden)
    }
    guard request.method == .get else {
      var refusal: Response = ControlRoutes.text("the page is only read\n", .methodNotAllowed)
      refusal.headers[.allow] = "GET"
      return refusal
    }
    if let file = files[request.uri.path] {
      return Response(
        status: .ok, headers: [.contentType: "\(file.type); charset=utf-8"],
        body: .init(byteBuffer: ByteBuffer(string: file.text)))
    }
    guard request.uri.path == "/state" else {
      return ControlRoutes.text("there is no such path\n", .notFound)
    }
    guard access.admits(request.headers[.authorization]) else {
      var refusal: Response = ControlRoutes.text("`weft ui` prints the token\n", .unauthorized)
      refusal.headers[.wwwAuthenticate] = "Bearer"
      return refusal
    }
    return try await ControlRoutes.answer(PageState(of: service))
  }
}
