// SPDX-License-Identifier: Apache-2.0

import ControlClient
package import Logging
import NIOCore
import NIOHTTP1

/// The HTTP API on its unix socket, as a service that runs until it is told to stop.
///
/// A graceful stop takes the socket out of sight, lets requests that have begun finish and then
/// returns. Neither bodies nor what is in them is ever logged.
package struct ControlServer: Sendable {
  private let route: @Sendable (HTTPRequestHead) -> RequestHandler
  private let socket: SocketFile
  private let logger: Logger
  private let onRunning: @Sendable () async -> Void

  /// Where it says who has used up a share of the connections.
  package var limitLog = ConnectionLimitLog()
  package var shutdown = ShutdownDeadline()
  /// How long a connection may be silent between requests or in the middle of one; also the
  /// longest that a silent client can delay a graceful stop.
  var idleTimeout = TimeAmount.seconds(10)

  /// A server that is not yet running; `onRunning` is called when clients can connect.
  package init(
    _ service: some ControlService, socketPath: String, logger: Logger,
    onRunning: @escaping @Sendable () async -> Void = {}
  ) {
    route = ControlRoutes(service).handler
    self.socket = SocketFile(path: socketPath)
    self.logger = logger
    self.onRunning = onRunning
  }

  /// A server of another API, whose bodies are short JSON.
  package init(
    socketPath: String, logger: Logger, onRunning: @escaping @Sendable () async -> Void,
    answering answer: @escaping @Sendable (BufferedRequest) async -> JSONResponse
  ) {
    route = { .plain(path: $0.path, answer) }
    self.socket = SocketFile(path: socketPath)
    self.logger = logger
    self.onRunning = onRunning
  }

  /// Checks the path without serving: throws if another daemon answers there or it is unusable.
  ///
  /// For a daemon that wants to know before it touches the network; `run()` checks again.
  package func prepare() throws(ControlServerError) {
    try socket.prepare()
  }

  /// Serves until the task is cancelled.
  package func run() async throws {
    try socket.prepare()
    let hidden = try socket.makeHiddenPlace()
    var published: SocketFile.Identity?
    defer {
      if let published { socket.remove(published) }
      socket.removeHiddenPlace(hidden)
    }
    let server = HTTPServer(
      shares: ConnectionLimiter(at: socket.path, limitLog, logger), shutdown: shutdown,
      logger: logger,
      idleTimeout: idleTimeout, route: route)
    try await server.run(at: SocketAddress(unixDomainSocketPath: hidden)) {
      published = try socket.publish(from: hidden)
      logger.info("API ready", metadata: ["socket": "\(socket.path)"])
      await onRunning()
    }
  }
}

/// Why the API cannot be served.
package enum ControlServerError: Error, Equatable, Sendable, CustomStringConvertible {
  /// A daemon answers at the path.
  case anotherServer(String)
  /// The path is relative or too long for a socket.
  case unusablePath(String)
  /// There is a file at the path that is no socket; it is not touched.
  case notASocket(String)
  /// What could not be done with files, and why.
  case fileSystem(String, String)

  /// The error in one sentence.
  package var description: String {
    switch self {
    case .anotherServer(let path):
      "another weftd answers on \(path): stop it, or give this one another socket"
    case .unusablePath(let path):
      "'\(path)' cannot be a socket: give an absolute path of at most "
        + "\(ControlClient.pathLengthMax) bytes"
    case .notASocket(let path):
      "there is a file at \(path) that is not a socket: remove it, or give another path"
    case .fileSystem(let what, let reason):
      "\(what): \(reason)"
    }
  }
}
