// SPDX-License-Identifier: Apache-2.0

import Foundation
import Logging
import NIOCore
import TestSupport
import Testing

@testable import APIServer
@testable import HTTPServer

@Suite struct HTTPConnectionTests {
  private func responses(to text: String) async throws -> [String] {
    try await TemporaryDirectory.with { directory in
      try await RunningServer.run(at: "\(directory)/weft.sock") { server in
        let bytes = await RawConnection.exchange(Array(text.utf8), path: server.path) ?? []
        return String(decoding: bytes, as: UTF8.self).split(separator: "HTTP/1.1 ").map { "\($0)" }
      }
    }
  }

  @Test(arguments: [
    ("GET /status HTTP/1.1\r\n\r\n", ["200", "404"]),
    ("GET http://weft:80/status?a=/ HTTP/1.1\r\n\r\n", ["200", "404"]),
    ("PUT /status HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}", ["405", "404"]),
    ("GET /status HTTP/1.1\r\nConnection: close\r\n\r\n", ["200"]),
    ("GET /status HTTP/1.0\r\n\r\n", ["200"]),
    ("GET /status HTTP/1.1\r\n\r\nnonsense\r\n", ["200", "400"]),
    ("GET /status HTTP/1.1\r\n" + String(repeating: "A: b\r\n", count: 102) + "\r\n", ["400"]),
  ])
  func pipelinedRequestsAreAnsweredInOrder(first: String, statuses: [String]) async throws {
    let all = try await responses(to: first + "GET /missing HTTP/1.1\r\n\r\n")
    #expect(all.map { String($0.prefix(3)) } == statuses)
  }

  @Test func aResponseToHEADHasNoBody() async throws {
    let response = try #require(await responses(to: "HEAD /status HTTP/1.1\r\n\r\n").first)
    #expect(response.hasPrefix("405") && response.hasSuffix("\r\n\r\n"))
    #expect(response.contains("Allow: GET") && response.contains("Date: "))
  }

  @Test func aPluginsConnectionServesOneCall() async throws {
    try await TemporaryDirectory.with { directory in
      let (running, announce) = AsyncStream<Void>.makeStream()
      let server = ControlServer(
        socketPath: "\(directory)/plugin.sock", logger: .silent, onRunning: { announce.finish() },
        answering: { $1 })
      let task = Task {
        defer { announce.finish() }
        try await server.run()
      }
      for await _ in running {}
      let call = Array("POST /Plugin.Activate HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}".utf8)
      let bytes = await RawConnection.exchange(call + call, path: "\(directory)/plugin.sock")
      task.cancel()
      try await task.value
      let all = String(decoding: bytes ?? [], as: UTF8.self).split(separator: "HTTP/1.1 ")
      #expect(all.map { $0.contains("Connection: close") && $0.hasSuffix("{}") } == [true])
    }
  }

  @Test func theShutdownDeadlineAbortsAStalledRequest() async throws {
    try await TemporaryDirectory.with { directory in
      let client = try await RunningServer.run(
        at: "\(directory)/weft.sock", idleTimeout: .seconds(600),
        shutdown: ShutdownDeadline(gracePeriod: .milliseconds(100))
      ) { server in
        let (sent, announce) = AsyncStream<Void>.makeStream()
        let client = Task {
          let connection = RawConnection(path: server.path)
          connection?.send(Array("POST /attachments HTTP/1.1\r\nContent-Length: 9\r\n\r\n{".utf8))
          announce.finish()
          let hasGivenUp = (try? await Task.sleep(for: .seconds(90))) != nil
          connection?.finish()
          return hasGivenUp
        }
        for await _ in sent {}
        // Connections are accepted in order.
        _ = await RawConnection.exchange(
          Array("GET /status HTTP/1.0\r\n\r\n".utf8), path: server.path)
        return client
      }
      client.cancel()
      #expect(await !client.value)
    }
  }
}
