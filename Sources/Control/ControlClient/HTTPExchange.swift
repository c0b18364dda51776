// SPDX-License-Identifier: Apache-2.0

/// One request over a unix socket and its whole answer (HTTP, RFC 9112).
///
/// Each exchange has a connection of its own: the programs that use it make one call and exit.
package struct HTTPExchange: Sendable {
  /// Why there is no answer.
  package enum Failure: Error, Equatable {
    /// The time for the whole exchange is over.
    case timedOut
    /// The other end closed the connection before its answer was complete.
    case closedEarly
    /// The answer is longer than wanted.
    case tooLong
    /// The answer is not one of HTTP's.
    case malformed
    /// The kernel refused, with this `errno`.
    case system(Int32)
  }

  /// The socket to connect with.
  let socketPath: String
  /// How long everything may take, from connecting to the last byte.
  let timeout: Duration
  /// Bytes of the longest body that is read; a longer one is an error.
  let responseLengthMax: Int

  /// Prepares an exchange; nothing is opened yet.
  package init(socketPath: String, timeout: Duration, responseLengthMax: Int) {
    self.socketPath = socketPath
    self.timeout = timeout
    self.responseLengthMax = responseLengthMax
  }

  /// Connects, sends, and waits for the answer or for the end of the time.
  ///
  /// An answer may come before the whole request was taken, as when it is too long.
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

  /// Asks for a body that has no end, and hands its lines to `take` until that returns false.
  ///
  /// `take` is first called when the other end has agreed, and without lines whenever it has been
  /// silent for `timeout`. `responseLengthMax` holds for each line.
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

  /// The request as it is sent.
  ///
  /// In the words of HTTP/1.0, as whoever answers those sends its body in one piece (RFC 9112, 6.1)
  /// and nothing before the answer.
  private static func bytes(
    _ method: String, _ path: String, _ fields: [(name: String, value: String)], _ body: [UInt8]?
  ) -> [UInt8] {
    var lines = ["\(method) \(path) HTTP/1.0", "Host: localhost", "Connection: close"]
    lines += fields.map { "\($0.name): \($0.value)" }
    if let body { lines.append("Content-Length: \(body.count)") }
    return Array((lines.joined(separator: "\r\n") + "\r\n\r\n").utf8) + (body ?? [])
  }
}
