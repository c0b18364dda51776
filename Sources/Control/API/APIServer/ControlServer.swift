// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
package import FoundationEssentials
package import HTTPServer
package import Logging
import NIOCore
package import NIOHTTP1
import Posix

/// Serves the HTTP API on a Unix socket.
///
/// On shutdown the server stops accepting, lets in-flight requests finish and removes the socket
/// file. Request and response bodies are never logged.
package struct ControlServer: Sendable {
  private let route: @Sendable (HTTPRequestHead) -> RequestHandler
  private var socket: SocketFile
  private let logger: Logger
  private let onRunning: @Sendable () async -> Void

  /// The clients that recently exceeded their connection quota.
  package var limitLog = RecentlyLimitedClients()
  package var shutdown = ShutdownDeadline()
  /// How long a client may stall between or within requests, and so delay shutdown.
  var idleTimeout = TimeAmount.seconds(10)

  /// Whether containers may mount the socket's directory.
  package var isDirectoryShared: Bool {
    get { socket.isDirectoryShared }
    set { socket.isDirectoryShared = newValue }
  }

  /// Whether to replace the socket file even if another process still listens on that socket.
  package var replacesListener: Bool {
    get { socket.replacesListener }
    set { socket.replacesListener = newValue }
  }

  /// The ID of a group that may connect besides root.
  package var group: Int? {
    get { socket.group }
    set { socket.group = newValue }
  }

  /// `onRunning` is called once clients can connect.
  package init(
    _ service: some ControlService, socketPath: String, logger: Logger,
    onRunning: @escaping @Sendable () async -> Void = {}
  ) {
    self.init(
      socketPath: socketPath, logger: logger, onRunning: onRunning,
      route: APIRequestRouter(service).handler)
  }

  /// Creates a server for any protocol. `route` must not block.
  package init(
    socketPath: String, logger: Logger, onRunning: @escaping @Sendable () async -> Void,
    route: @escaping @Sendable (HTTPRequestHead) -> RequestHandler
  ) {
    (socket, self.logger) = (SocketFile(path: socketPath), logger)
    (self.onRunning, self.route) = (onRunning, route)
  }

  /// Creates a server that answers GET requests, and all others with status 503 and `refusal`.
  package init(
    _ service: some ControlService, refusingChanges refusal: String, socketPath: String,
    logger: Logger
  ) {
    let routes = APIRequestRouter(service)
    self.init(
      socketPath: socketPath, logger: logger, onRunning: {},
      route: { request in
        guard request.method != .GET else { return routes.handler(for: request) }
        let report = ErrorReport(error: refusal, code: .unavailable)
        return RequestHandler { _ in try routes.refusal(503, report, isText: false) }
      })
  }

  /// Creates a server for Docker's plugin protocol, whose JSON answers have status 200.
  package init(
    socketPath: String, logger: Logger, onRunning: @escaping @Sendable () async -> Void,
    answering answer: @escaping @Sendable (_ path: String, _ body: Data) async -> Data
  ) {
    self.init(socketPath: socketPath, logger: logger, onRunning: onRunning) { request in
      // A body can be long, because Docker lists each published port. No connection is reused: if
      // the idle timeout closes one just as a call is sent, Docker retries without the body.
      RequestHandler(headers: ["Connection": "close"], bodyLengthMax: 16 << 20) { body in
        guard let body else { return APIResponse(status: 413, contentType: "application/json") }
        return APIResponse(contentType: "application/json", body: await answer(request.path, body))
      }
    }
  }

  /// Throws if the socket path is unusable or another daemon is listening on it. Lets the daemon
  /// fail before changing the network; `run()` checks again.
  package func prepare() throws(ControlServerError) {
    try socket.prepare()
  }

  /// Serves until the task is cancelled.
  package func run() async throws {
    try socket.prepare()
    let hidden = try socket.makePrivateDirectory()
    var published: FileIdentity?
    defer {
      if let published { socket.remove(published) }
      socket.removePrivateDirectory(hidden)
    }
    var server = HTTPServer(
      limiter: ConnectionLimiter(at: socket.path, limitLog, logger), shutdown: shutdown,
      logger: logger, route: route)
    server.idleTimeout = idleTimeout
    try await server.run(at: SocketAddress(unixDomainSocketPath: hidden)) {
      published = try socket.publish(from: hidden)
      logger.info("API ready", metadata: ["socket": "\(socket.path)"])
      await onRunning()
    }
  }
}

/// A failure to create the API socket.
package enum ControlServerError: Error, Equatable, Sendable, CustomStringConvertible {
  /// Another daemon is listening on the path.
  case anotherServer(String)
  /// The path is relative or too long for a socket.
  case unusablePath(String)
  /// A non-socket file exists at the path and is left untouched.
  case notASocket(String)
  /// The failed file operation and the reason.
  case fileSystem(String, String)

  package var description: String {
    switch self {
    case .anotherServer(let path):
      "another weftd answers on \(path): stop it, or give this one another socket"
    case .unusablePath(let path):
      "'\(path)' cannot be a socket: give an absolute path of at most "
        + "\(APIClient.pathLengthMax) bytes"
    case .notASocket(let path):
      "there is a file at \(path) that is not a socket: remove it, or give another path"
    case .fileSystem(let what, let reason):
      "\(what): \(reason)"
    }
  }
}
