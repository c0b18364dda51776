// SPDX-License-Identifier: Apache-2.0

/// A blocking HTTP request over a new Unix socket connection (RFC 9112).
package struct HTTPExchange: Sendable {
  package enum Failure: Error, Equatable {
    case timedOut
    /// The server closed the connection before the response was complete.
    case closedEarly
    /// The body exceeds `responseLengthMax`.
    case tooLong
    case malformed
    /// A system call failed with this `errno`.
    case system(Int32)
  }

  let socketPath: String
  /// The time limit for the whole exchange, from connecting to the last byte.
  let timeout: Duration
  /// The maximum body size in bytes.
  let responseLengthMax: Int

  package init(socketPath: String, timeout: Duration, responseLengthMax: Int) {
    self.socketPath = socketPath
    self.timeout = timeout
    self.responseLengthMax = responseLengthMax
  }

  /// Sends a request and waits for the response. Reads while sending, because the server may
  /// respond early, for example to an oversized body.
  package func send(
    _ method: String, _ path: String, _ fields: [(name: String, value: String)] = [],
    body: [UInt8]? = nil
  ) throws(Failure) -> HTTPClientResponse {
    let deadline = ContinuousClock.now + timeout
    let connection = try UnixConnection(to: socketPath, until: deadline)
    var rest = Self.bytes(method, path, fields, body)[...]
    var reader = HTTPResponseParser(bodyLengthMax: responseLengthMax)
    while true {
      let ready = try connection.wait(isSending: !rest.isEmpty, until: deadline)
      if ready.canSend { rest = rest.dropFirst(try connection.send(rest)) }
      guard ready.canReceive, let bytes = try connection.receive() else { continue }
      if let answer = try reader.read(bytes) { return answer }
    }
  }

  /// Streams the lines of a response body to `take` until it returns false.
  ///
  /// `take` is first called once status 200 arrives, and is called with no lines after each idle
  /// `timeout`. `responseLengthMax` applies per line.
  package func track(_ path: String, _ take: ([[UInt8]]) -> Bool) throws(Failure) {
    let connection = try UnixConnection(to: socketPath, until: .now + timeout)
    var rest = Self.bytes("GET", path, [], nil)[...]
    var reader = HTTPResponseParser(bodyLengthMax: responseLengthMax)
    while true {
      do throws(Failure) {
        let ready = try connection.wait(isSending: !rest.isEmpty, until: .now + timeout)
        if ready.canSend { rest = rest.dropFirst(try connection.send(rest)) }
        guard ready.canReceive, let bytes = try connection.receive() else { continue }
        guard try reader.read(bytes) == nil else { throw .closedEarly }
      } catch {
        guard error == .timedOut, reader.status != nil else { throw error }
      }
      guard let status = reader.status else { continue }
      guard status == 200 else { throw .malformed }
      guard take(reader.takeLines()) else { return }
    }
  }

  /// Serialises the request as HTTP/1.0, which rules out chunked bodies (RFC 9112, section 6.1) and
  /// interim responses.
  private static func bytes(
    _ method: String, _ path: String, _ fields: [(name: String, value: String)], _ body: [UInt8]?
  ) -> [UInt8] {
    var lines = ["\(method) \(path) HTTP/1.0", "Host: localhost", "Connection: close"]
    lines += fields.map { "\($0.name): \($0.value)" }
    if let body { lines.append("Content-Length: \(body.count)") }
    return Array((lines.joined(separator: "\r\n") + "\r\n\r\n").utf8) + (body ?? [])
  }
}
