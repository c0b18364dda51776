// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
import Glibc
package import Reports

// How programs on the same host talk to weftd: one request over its unix socket, one answer.
//
// `ControlClient` has a function for each request of the API; `ControlClientError` tells a daemon
// that is not there from one that refuses. Below, `HTTPExchange` is one request and its answer,
// which `HTTPAnswer` takes apart, and `UnixConnection` the bytes on the socket.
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
  static let answerLengthMax = 64 << 20

  /// A client for the daemon at `socketPath`; nothing is opened yet.
  package init(
    socketPath: String = ControlClient.defaultSocketPath, timeout: Duration = .seconds(30)
  ) {
    self.socketPath = socketPath
    self.timeout = timeout
  }

  /// Attaches a container; takes as long as the request is to wait for addresses, and `timeout` for
  /// the rest.
  package func attach(
    _ request: AttachRequest
  ) throws(ControlClientError) -> AttachmentReport {
    try patient(for: request.waitSeconds ?? 0).send("POST", "/attachments", request)
  }

  /// Detaches a container, or some of its addresses; returns what was taken away.
  package func detach(
    _ request: DetachRequest
  ) throws(ControlClientError) -> [AttachmentReport] {
    try send("DELETE", "/attachments", request)
  }

  /// Attaches a container of Docker, now and after each of its starts.
  package func attach(
    docker request: DockerAttachRequest
  ) throws(ControlClientError) -> AttachmentReport {
    try send("POST", "/docker/attachments", request)
  }

  /// Detaches a container of Docker, or some of its addresses; returns what was taken away.
  package func detach(
    docker request: DockerAttachRequest
  ) throws(ControlClientError) -> [AttachmentReport] {
    try send("DELETE", "/docker/attachments", request)
  }

  /// Lists the attached containers.
  package func attachments() throws(ControlClientError) -> [AttachmentReport] {
    try send("GET", "/attachments")
  }

  /// Asks for the state of the whole daemon.
  package func status() throws(ControlClientError) -> StatusReport {
    try send("GET", "/status")
  }

  /// Asks for the MAC table.
  package func macs() throws(ControlClientError) -> [MACReport] {
    try send("GET", "/status/macs")
  }

  /// Asks how each peer is reached.
  package func connections() throws(ControlClientError) -> [ConnectionReport] {
    try send("GET", "/status/connections")
  }

  /// Asks who is connected with whom.
  package func peers() throws(ControlClientError) -> [MeshPeerReport] {
    try send("GET", "/status/peers")
  }

  /// Asks which peers are to be connected with, as they were typed.
  package func targets() throws(ControlClientError) -> [String] {
    try send("GET", "/status/targets")
  }

  /// Asks for Weave's report, which is JSON, or for what a Go template makes of it.
  package func report(format: String? = nil) throws(ControlClientError) -> String {
    let query = format.map { "?" + FormParameters([("format", $0)]).encoded } ?? ""
    return String(decoding: try fetch("GET", "/report" + query), as: UTF8.self)
  }

  /// Asks for Weave's text of the status, or of a part of it like `connections`.
  package func weaveStatus(_ topic: String?) throws(ControlClientError) -> String {
    let path: String = "/status" + (topic.map { "/\($0)" } ?? "")
    return String(decoding: try fetch("GET", path, accepting: "text/plain"), as: UTF8.self)
  }

  /// Has the daemon be connected with peers.
  package func connect(_ request: ConnectRequest) throws(ControlClientError) {
    let form = FormParameters(
      request.targets.map { ("peer", $0) } + (request.isReplacing ? [("replace", "true")] : []))
    _ = try fetch("POST", "/connect", FormParameters.contentType, Array(form.encoded.utf8))
  }

  /// Has the daemon dial peers no more.
  package func forget(_ request: ForgetRequest) throws(ControlClientError) {
    let form = FormParameters(request.targets.map { ("peer", $0) })
    _ = try fetch("POST", "/forget", FormParameters.contentType, Array(form.encoded.utf8))
  }

  /// Follows the next frames; takes as long as the request says, and `timeout` for the rest.
  package func trace(_ request: TraceRequest) throws(ControlClientError) -> TraceReport {
    let seconds = Int32(clamping: request.seconds ?? TraceRequest.secondsUsual)
    return try patient(for: min(seconds, 60)).send("POST", "/trace", request)
  }

  /// The same client with more time.
  private func patient(for seconds: Int32) -> ControlClient {
    let more = min(max(seconds, 0), AttachRequest.waitSecondsMax)
    return ControlClient(socketPath: socketPath, timeout: timeout + .seconds(more))
  }
}

extension ControlClient {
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

  /// Sends a request with a body of JSON, or without one, and reads the JSON of its answer.
  package func send<Answer: Decodable>(
    _ method: String, _ path: String, _ body: (some Encodable)? = String?.none
  ) throws(ControlClientError) -> Answer {
    let contents: [UInt8]?
    do { contents = try body.map { Array(try JSONForm.compact($0)) } } catch {
      throw .broken(path: socketPath, reason: "the request cannot be written: \(error)")
    }
    let answer = try fetch(method, path, "application/json", contents)
    do {
      return try JSONForm.decode(Answer.self, from: answer)
    } catch {
      throw .broken(path: socketPath, reason: "its answer is not what this version expects")
    }
  }

  /// The body of a good answer, as it came.
  package func fetch(
    _ method: String, _ path: String, _ contentType: String = "", _ body: [UInt8]? = nil,
    accepting answerType: String = "application/json"
  ) throws(ControlClientError) -> Data {
    guard 1...Self.pathLengthMax ~= socketPath.utf8.count, !socketPath.utf8.contains(0) else {
      throw .unusablePath(socketPath)
    }
    var fields = [(name: "Accept", value: answerType)]
    if body != nil { fields.append(("Content-Type", contentType)) }
    let exchange = HTTPExchange(
      socketPath: socketPath, timeout: timeout, answerLengthMax: Self.answerLengthMax)
    let answer: HTTPAnswer
    do {
      answer = try exchange.send(method, path, fields, body: body)
    } catch {
      throw explain(error)
    }
    guard ![200, 204].contains(answer.status) else { return Data(answer.body) }
    let report = try? JSONForm.decode(ErrorReport.self, from: Data(answer.body))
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
    case .tooLong: .broken(path: socketPath, reason: "its answer is too long")
    case .malformed: .broken(path: socketPath, reason: "its answer is not HTTP")
    }
  }
}
