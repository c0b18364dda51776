// SPDX-License-Identifier: Apache-2.0

import APICore
import MeshAPI
import Testing

@testable import APIClient

/// Tests the client against misbehaving servers.
@Suite struct APIClientTests {
  private static func client(_ path: String) -> APIClient {
    APIClient(socketPath: path, timeout: .seconds(20))
  }

  @Test func answerEndsWithItsLengthWhateverTheServerDoesThen() throws {
    let (targets, request) = try ScriptedServer.saying(
      "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n[\"a\"]", isPatient: true
    ) { try Self.client($0).call(API.listTargets) }
    #expect(targets == ["a"])
    #expect(request.hasPrefix("GET /status/targets HTTP/1.0\r\nHost: localhost\r\n"))
    #expect(request.hasSuffix("\r\nAccept: application/json\r\n\r\n"))
  }

  @Test func answerWithoutLengthEndsWithTheConnection() throws {
    let (targets, _) = try ScriptedServer.saying("HTTP/1.0 200 OK\r\n\r\n[\"a\", \"b\"]") {
      try Self.client($0).call(API.listTargets)
    }
    #expect(targets == ["a", "b"])
  }

  @Test(arguments: [
    ("", "the connection was closed before the answer"),
    (
      "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n[",
      "the connection was closed before the answer"
    ),
    ("220 mail.example ESMTP\r\n\r\n", "the response is not HTTP"),
    ("HTTP/1.1 200 OK\r\nContent-Length: 67108865\r\n\r\n", "the response is too long"),
    ("HTTP/1.1 200 OK\r\n\r\n{}", "unexpected response format"),
  ])
  func whatBreaksAConversationIsNamed(answer: String, reason: String) throws {
    _ = try ScriptedServer.saying(answer) { path in
      #expect(throws: APIClientError.broken(path: path, reason: reason)) {
        try Self.client(path).call(API.listTargets)
      }
    }
  }

  @Test func refusalWithoutAReportHasItsStatus() throws {
    _ = try ScriptedServer.saying("HTTP/1.1 503 Busy\r\nContent-Length: 0\r\n\r\n") { path in
      #expect(
        throws: APIClientError.refused(
          status: 503, ErrorReport(error: "weftd answered with status 503"))
      ) { try Self.client(path).call(API.listTargets) }
    }
  }

  @Test func silenceEndsWithTheTime() throws {
    _ = try ScriptedServer.saying("HTTP/1.1 200 OK\r\n", isPatient: true) { path in
      let client = APIClient(socketPath: path, timeout: .milliseconds(200))
      #expect(throws: APIClientError.timedOut(path: path, seconds: 0)) {
        try client.call(API.listTargets)
      }
    }
  }

  @Test(arguments: ["", "/a\0b", "/" + String(repeating: "a", count: 103)])
  func pathsThatCannotBeASocketsAreRefused(path: String) {
    #expect(throws: APIClientError.unusablePath(path)) {
      try Self.client(path).call(API.listTargets)
    }
  }

  @Test func nobodyServesWhereNothingIs() throws {
    #expect(!Self.client("/nonexistent/weft.sock").isServed())
    let (isServed, _) = try ScriptedServer.saying("") { Self.client($0).isServed() }
    #expect(isServed)
  }
}
