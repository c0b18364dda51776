// SPDX-License-Identifier: Apache-2.0

import APIClient
import Foundation
import Logging
import NIOCore
import TestSupport

@testable import APIServer
@testable import HTTPServer

/// A server on a socket in a directory of its own, for the time of one test.
struct RunningServer: Sendable {
  let path: String
  private let task: Task<Void, any Error>

  /// Calls the server through a `APIClient`, with a timeout so that a hang fails the test.
  func sendQuery<Answer: Sendable>(
    _ question: @Sendable @escaping (APIClient) throws -> Answer
  ) async throws -> Answer {
    let client = APIClient(socketPath: path, timeout: .seconds(20))
    return try await blocking { try question(client) }
  }

  /// Begins a graceful stop, as a signal would.
  func stop() async {
    task.cancel()
  }

  /// Runs a server at `path`, calls `body` once clients can connect, and stops it in the end.
  @discardableResult
  static func run<Value: Sendable>(
    _ service: FakeControlService = FakeControlService(), at path: String,
    logger: Logger = .silent, idleTimeout: TimeAmount = .seconds(10),
    limitLog: RecentlyLimitedClients = RecentlyLimitedClients(),
    shutdown: ShutdownDeadline = ShutdownDeadline(),
    _ body: @Sendable @escaping (RunningServer) async throws -> Value
  ) async throws -> Value {
    let (running, announce) = AsyncStream<Void>.makeStream()
    var server = ControlServer(service, socketPath: path, logger: logger) { announce.yield() }
    server.idleTimeout = idleTimeout
    server.limitLog = limitLog
    server.shutdown = shutdown
    let task = Task { [server] in try await server.run() }
    return try await withThrowingTaskGroup(of: Value?.self) { tasks in
      tasks.addTask {
        defer { announce.finish() }
        try await task.value
        return nil
      }
      for await _ in running { break }
      tasks.addTask {
        let outcome: Result<Value, any Error>
        do {
          outcome = .success(try await body(RunningServer(path: path, task: task)))
        } catch {
          outcome = .failure(error)
        }
        task.cancel()
        return try outcome.get()
      }
      var value: Value?
      for try await result in tasks { value = result ?? value }
      guard let value else { throw CancellationError() }
      return value
    }
  }
}

/// Runs blocking work on a dedicated thread, off the cooperative pool.
func blocking<Value: Sendable>(
  _ body: @Sendable @escaping () throws -> Value
) async throws -> Value {
  try await withCheckedThrowingContinuation { continuation in
    Thread.detachNewThread { continuation.resume(with: Result { try body() }) }
  }
}

extension Logger {
  static var silent: Logger { Logger(label: "test") { _ in SwiftLogNoOpLogHandler() } }
}

/// A directory that exists for the time of one test.
enum TemporaryDirectory {
  /// Makes a directory with a short path, as a socket's address is short too.
  static func with<Value>(_ body: (String) async throws -> Value) async throws -> Value {
    let number = String(uniqueNumber(), radix: 36)
    let path = "/tmp/weft-api-\(number)"
    try FileManager.default.createDirectory(
      atPath: path, withIntermediateDirectories: false, attributes: [.posixPermissions: 0o755])
    defer { try? FileManager.default.removeItem(atPath: path) }
    return try await body(path)
  }
}
