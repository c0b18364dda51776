// SPDX-License-Identifier: Apache-2.0

package import APICore
import FoundationEssentials
import Glibc

// How programs on the same host talk to weftd: one request over its unix socket, one answer.
//
// `ControlClient` sends any `APIRequest` with `call`; `ControlClientError` tells a daemon
// that is not there from one that refuses. Below, `HTTPExchange` is one request and its answer,
// which `HTTPClientResponse` takes apart, and `UnixConnection` the bytes on the socket.
//
// Such programs are started for a moment, some for every container. So this module needs neither
// threads nor an event loop, and of Foundation only the essentials: every call blocks until the
// answer is there or its time is over.

/// The daemon's API as seen by a program on the same host.
///
/// Each call opens a connection of its own: the programs that use it make one call and exit. It
/// blocks its thread.
package struct ControlClient: Sendable {
  /// The daemon's socket.
  package let socketPath: String
  /// How long one call may take from connecting to the last byte.
  package let timeout: Duration

  /// Where weftd listens unless its configuration says otherwise.
  package static let defaultSocketPath = "/run/weft/weft.sock"
  /// Bytes of the longest path that weftd can listen at, by SwiftNIO; Linux would take four more.
  package static let pathLengthMax = 103
  /// Bytes of the longest answer that is read: room for some hundred thousand MAC addresses.
  static let responseLengthMax = 64 << 20

  /// A client for the daemon at `socketPath`; nothing is opened yet.
  package init(
    socketPath: String = ControlClient.defaultSocketPath, timeout: Duration = .seconds(30)
  ) {
    self.socketPath = socketPath
    self.timeout = timeout
  }

  /// Whether somebody listens on the socket, be it a weftd that has no time to answer.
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
  ) throws(ControlClientError) -> Output {
    let parts: RequestParts
    do { parts = try request.input.encode(input) } catch {
      throw .broken(path: socketPath, reason: "the request cannot be written: \(error)")
    }
    let client = ControlClient(socketPath: socketPath, timeout: timeout + request.waitTime(input))
    let body: Data = try client.fetch(request.metadata, parts, accepting: "application/json")
    do { return try request.output.decode(body) } catch {
      throw .broken(path: socketPath, reason: "unexpected response format")
    }
  }

  package func call<Output>(
    _ request: APIRequest<Void, Output>
  ) throws(ControlClientError) -> Output {
    try call(request, ())
  }

  /// Returns the response to a Weave-compatible request in Weave Net's text format.
  package func text<Output>(
    of request: APIRequest<Void, Output>
  ) throws(ControlClientError) -> String {
    let body: Data = try fetch(request.metadata, RequestParts(), accepting: "text/plain")
    return String(decoding: body, as: UTF8.self)
  }

  /// Returns the body of a successful response.
  private func fetch(
    _ request: RequestMetadata, _ parts: RequestParts, accepting answerType: String
  ) throws(ControlClientError) -> Data {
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
    // Who asks for text is refused in a sentence.
    let text: Substring? =
      answerType == "text/plain"
      ? String(decoding: answer.body.prefix(1000), as: UTF8.self).split(separator: "\n").first : nil
    let sentence: String = text.map(String.init) ?? "weftd answered with status \(answer.status)"
    throw .refused(status: answer.status, report ?? ErrorReport(error: sentence))
  }

  private func explain(_ failure: HTTPExchange.Failure) -> ControlClientError {
    switch failure {
    case .system(ENOENT), .system(ECONNREFUSED), .system(ENOTDIR): .notRunning(path: socketPath)
    case .system(EACCES), .system(EPERM): .permissionDenied(path: socketPath)
    case .system(let code):
      .broken(path: socketPath, reason: UnixConnection.description(ofError: code))
    case .timedOut: .timedOut(path: socketPath, seconds: timeout.components.seconds)
    case .closedEarly:
      .broken(path: socketPath, reason: "the connection was closed before the answer")
    case .tooLong: .broken(path: socketPath, reason: "the response is too long")
    case .malformed: .broken(path: socketPath, reason: "the response is not HTTP")
    }
  }
}
