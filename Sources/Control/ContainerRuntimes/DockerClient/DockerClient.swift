// SPDX-License-Identifier: Apache-2.0

package import APICore
import FoundationEssentials
import Glibc
import HTTP

// The one client for the Docker Engine API, for the daemon, the proxy and the command line.
// `DockerClient` blocks; the daemon calls it on a thread of its own.

/// Each call opens a new connection.
package struct DockerClient: Sendable {
  package let socketPath: String
  private let timeout: Duration
  private let isStopped: @Sendable (_ socketPath: String) -> Bool

  /// Requests fail while `isStopped` holds: by default, while systemd would start Docker for them.
  package init(
    socketPath: String, timeout: Duration = .seconds(120),
    isStopped: @escaping @Sendable (_ socketPath: String) -> Bool = { path in
      var activation = SocketActivation()
      return activation.wouldStartService(at: path)
    }
  ) {
    (self.socketPath, self.timeout, self.isStopped) = (socketPath, timeout, isStopped)
  }

  package var mayConnect: Bool { !isStopped(socketPath) }

  package func with(timeout: Duration) -> DockerClient {
    DockerClient(socketPath: socketPath, timeout: timeout, isStopped: isStopped)
  }

  /// Returns nil on status 404.
  package func get<Value: Decodable>(_ path: String) throws(DockerError) -> Value? {
    let body: [UInt8]
    do { body = try send("GET", path) } catch {
      guard error.status == 404 else { throw error }
      return nil
    }
    guard let value = try? JSONCoding.decode(Value.self, from: Data(body)) else {
      throw DockerError(502, "cannot parse Docker's response to \(path)")
    }
    return value
  }

  /// Streams the events that match `filters`, as `HTTPExchange.track` does with their lines.
  package func events(matching filters: String, _ take: ([[UInt8]]) -> Bool) {
    guard mayConnect else { return }
    let exchange = HTTPExchange(
      socketPath: socketPath, timeout: .seconds(2), responseLengthMax: 4 << 20)
    try? exchange.track("/events?filters=\(FormParameters.encoded(filters))", take)
  }

  /// Returns the response body. Throws from status 300 on, except for 304 ("already started").
  package func send(
    _ method: String, _ path: String, _ body: JSONValue? = nil
  ) throws(DockerError) -> [UInt8] {
    guard mayConnect else { throw DockerError(502, "Docker is stopped; start it") }
    let exchange = HTTPExchange(
      socketPath: socketPath, timeout: timeout, responseLengthMax: 64 << 20)
    let answer: HTTPClientResponse
    do {
      answer = try exchange.send(
        method, path, body == nil ? [] : [("Content-Type", "application/json")],
        body: try body.map { Array(try JSONCoding.compact($0)) })
    } catch {
      let failure = error as? HTTPExchange.Failure
      throw DockerError(
        502, "Docker does not answer \(method) \(path) at \(socketPath): \(error)",
        hasNoListener: failure == .system(ENOENT) || failure == .system(ECONNREFUSED))
    }
    guard answer.status >= 300, answer.status != 304 else { return answer.body }
    let said: JSONValue? = try? JSONCoding.decode(JSONValue.self, from: Data(answer.body))
    throw DockerError(
      Int(answer.status), said?["message"].string ?? "Docker refuses \(method) \(path)")
  }
}
