// SPDX-License-Identifier: Apache-2.0

import APICore
import Foundation
import Glibc
import Workloads

/// The control connection of `pktbench cluster`. A message is a line of JSON. An empty line is a
/// ping, which the server returns.
///
/// Proof of safety: each array is passed with its length, and no call keeps a pointer.
final class ClusterChannel {
  private static let lineLengthMax: Int = 4096
  private static let timeoutSeconds: UInt64 = 20
  private static let newline = UInt8(ascii: "\n")
  private static let closed = ScenarioError(.failed, "the other end has left; see its output")
  private static let foreign = ScenarioError(
    .failed, "the other end is not pktbench cluster of this version")

  private let socket: Int32
  private let run: ScenarioRun
  private var buffer = [UInt8](repeating: 0, count: lineLengthMax)
  private var unread: [UInt8] = []

  /// Takes over a connected socket. Its calls must time out, so that Ctrl-C is noticed.
  init(_ socket: Int32, in run: ScenarioRun) { (self.socket, self.run) = (socket, run) }

  deinit { close(socket) }

  func send(_ message: some Encodable) throws { try write(Array(JSONCoding.compact(message))) }

  func call<Reply: Decodable>(_ request: ClusterRequest, for type: Reply.Type) throws -> Reply {
    try send(request)
    guard let line = try read() else { throw Self.closed }
    return try decode(line)
  }

  /// Returns the time of one round trip in nanoseconds.
  func ping() throws -> Double {
    let start: UInt64 = Stopwatch.now
    try write([])
    guard let line = try read() else { throw Self.closed }
    guard line.isEmpty else { throw Self.foreign }
    return Double(Stopwatch.now - start)
  }

  /// Answers pings until a request comes. Returns nil once the client has closed the connection.
  func nextRequest() throws -> ClusterRequest? {
    while let line = try read() {
      guard line.isEmpty else { return try decode(line) as ClusterRequest }
      try write([])
    }
    return nil
  }

  private func decode<Message: Decodable>(_ line: [UInt8]) throws -> Message {
    do { return try JSONCoding.decode(Message.self, from: Data(line)) } catch { throw Self.foreign }
  }

  /// Each message waits for its answer, so the socket always has room.
  private func write(_ line: [UInt8]) throws {
    let bytes: [UInt8] = line + [Self.newline]
    let count: Int = unsafe Glibc.send(socket, bytes, bytes.count, Int32(MSG_NOSIGNAL))
    guard count == bytes.count else { throw Self.closed }
  }

  private func read() throws -> [UInt8]? {
    let deadline: UInt64 = Stopwatch.now + Self.timeoutSeconds * 1_000_000_000
    while Stopwatch.now < deadline {
      try run.check()
      if let end = unread.firstIndex(of: Self.newline) {
        defer { unread.removeFirst(end + 1) }
        return Array(unread[..<end])
      }
      guard unread.count < Self.lineLengthMax else { throw Self.foreign }
      let count: Int = unsafe recv(socket, &buffer, buffer.count, 0)
      guard count != 0 else { return nil }
      guard count > 0 || errno == EAGAIN || errno == EINTR else { throw Self.closed }
      unread += buffer[..<max(0, count)]
    }
    throw ScenarioError(
      .failed,
      "the other end has been silent for \(Self.timeoutSeconds) s: it has gone, the path is down, "
        + "or it serves another client")
  }
}
