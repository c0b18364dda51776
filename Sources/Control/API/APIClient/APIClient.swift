// SPDX-License-Identifier: Apache-2.0

package import APICore
import FoundationEssentials
import Glibc
import HTTP
import Posix

// The client for weftd's HTTP API on its Unix socket. `APIClient` sends any `APIRequest` and throws
// `APIClientError`.
//
// The callers are short-lived processes, some run once per container, so start-up must be fast. The
// module uses blocking I/O with timeouts, no threads or event loop, and only FoundationEssentials.

/// A blocking client for weftd's API. Each call opens a new connection.
package struct APIClient: Sendable {
  package let socketPath: String
  /// The time limit for a whole call, from connecting to the last byte.
  package let timeout: Duration

  /// The default of `api.socket`.
  package static let defaultSocketPath = "/run/weft/weft.sock"
  /// SwiftNIO's socket path limit in bytes, four fewer than Linux allows.
  package static let pathLengthMax = 103
  /// In bytes; enough for several hundred thousand MAC table entries.
  static let responseLengthMax = 64 << 20

  package init(
    socketPath: String = APIClient.defaultSocketPath, timeout: Duration = .seconds(30)
  ) {
    self.socketPath = socketPath
    self.timeout = timeout
  }

  /// Whether a process is listening on the socket, even if it is too busy to respond.
  package func isServed() -> Bool {
    do {
      _ = try UnixConnection(to: socketPath, until: .now + timeout)
      return true
    } catch {
      if case .notRunning = explain(error) { return false }
      return true
    }
  }

  /// Sends a request and waits for its output.
  package func call<Input, Output>(
    _ request: APIRequest<Input, Output>, _ input: Input
  ) throws(APIClientError) -> Output {
    let parts: RequestParts
    do { parts = try request.input.encode(input) } catch {
      throw .broken(path: socketPath, reason: "the request cannot be written: \(error)")
    }
    let client = APIClient(socketPath: socketPath, timeout: timeout + request.waitTime(input))
    let body: Data = try client.fetch(request.metadata, parts, accepting: "application/json")
    do { return try request.output.decode(body) } catch {
      throw .broken(path: socketPath, reason: "unexpected response format")
    }
  }

  package func call<Output>(
    _ request: APIRequest<Void, Output>
  ) throws(APIClientError) -> Output {
    try call(request, ())
  }

  /// Returns the response to a Weave-compatible request in Weave Net's text format.
  package func text<Output>(
    of request: APIRequest<Void, Output>
  ) throws(APIClientError) -> String {
    let body: Data = try fetch(request.metadata, RequestParts(), accepting: "text/plain")
    return String(decoding: body, as: UTF8.self)
  }

  /// Returns the body of a successful response.
  private func fetch(
    _ request: RequestMetadata, _ parts: RequestParts, accepting answerType: String
  ) throws(APIClientError) -> Data {
    guard 1...Self.pathLengthMax ~= socketPath.utf8.count, !socketPath.utf8.contains(0) else {
      throw .unusablePath(socketPath)
    }
    var fields = [(name: "Accept", value: answerType)]
    let body: [UInt8]? = parts.body.isEmpty ? nil : Array(parts.body)
    if body != nil { fields.append(("Content-Type", parts.contentType)) }
    let exchange = HTTPExchange(
      socketPath: socketPath, timeout: timeout, responseLengthMax: Self.responseLengthMax)
    let answer: HTTPClientResponse
    do {
      answer = try exchange.send(
        request.method.rawValue, request.target(for: parts), fields, body: body)
    } catch {
      throw explain(error)
    }
    guard ![200, 204].contains(answer.status) else { return Data(answer.body) }
    let report = try? JSONCoding.decode(ErrorReport.self, from: Data(answer.body))
    // Errors for a text request are also plain text.
    let text: Substring? =
      answerType == "text/plain"
      ? String(decoding: answer.body.prefix(1000), as: UTF8.self).split(separator: "\n").first : nil
    let sentence: String = text.map(String.init) ?? "weftd answered with status \(answer.status)"
    throw .refused(status: answer.status, report ?? ErrorReport(error: sentence))
  }

  private func explain(_ failure: HTTPExchange.Failure) -> APIClientError {
    switch failure {
    case .system(ENOENT), .system(ECONNREFUSED), .system(ENOTDIR): .notRunning(path: socketPath)
    case .system(EACCES), .system(EPERM): .permissionDenied(path: socketPath)
    case .system(let code):
      .broken(path: socketPath, reason: "\(Errno(code))")
    case .timedOut: .timedOut(path: socketPath, seconds: timeout.components.seconds)
    case .closedEarly:
      .broken(path: socketPath, reason: "the connection was closed before the answer")
    case .tooLong: .broken(path: socketPath, reason: "the response is too long")
    case .malformed: .broken(path: socketPath, reason: "the response is not HTTP")
    }
  }
}
