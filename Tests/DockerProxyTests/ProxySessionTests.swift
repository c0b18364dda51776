// SPDX-License-Identifier: Apache-2.0

import Dispatch
import Glibc
import Testing

@testable import DockerProxy

/// Runs a `ProxySession` between two socket pairs, with the test acting as client and as Docker.
@Suite final class ProxySessionTests {
  private let client: RelayEnd
  private let docker: RelayEnd
  private let over = DispatchSemaphore(value: 0)

  private static let create = "POST /v1.41/containers/create?name=a HTTP/1.1\r\n"
  private static let hosts = #"{"HostConfig":{"NetworkMode":"host"}}"#
  private static let empty = "HTTP/1.1 204 No Content\r\n\r\n"

  init() {
    signal(SIGPIPE, SIG_IGN)
    func pair() -> [RelayEnd] {
      var ends: [Int32] = [-1, -1]
      unsafe socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue), 0, &ends)
      return ends.map { RelayEnd(number: $0) }
    }
    let (front, back) = (pair(), pair())
    (client, docker) = (front[0], back[0])
    DispatchQueue(label: "session").async { [over] in
      let settings = ProxySettings(engineSocket: "/nonexistent/a", daemonSocket: "/nonexistent/b")
      ProxySession(
        client: front[1], docker: back[1], ContainerCreateInterceptor(settings, lockPath: "")
      )
      .run()
      front[1].close()
      back[1].close()
      over.signal()
    }
  }

  deinit {
    client.close()
    docker.close()
  }

  /// Sends `text` in writes of `piece` bytes, and reads until the expected length or EOF.
  private func carry(
    _ text: String, from one: RelayEnd, to other: RelayEnd, piece: Int = 1 << 16,
    expecting count: Int? = nil
  ) throws -> String {
    var (rest, got) = (Array(text.utf8)[...], [UInt8]())
    let end = ContinuousClock.now + .seconds(120)
    while got.count < count ?? text.utf8.count, .now < end {
      if !rest.isEmpty { rest = rest.dropFirst(try one.write(Array(rest.prefix(piece))) ?? 0) }
      var pollEntries = [pollfd(fd: other.number, events: Int16(POLLIN), revents: 0)]
      RelayEnd.wait(for: &pollEntries, milliseconds: rest.isEmpty ? 100 : 0)
      if try other.read(into: &got, limit: 1 << 16) == 0 { break }
    }
    return String(decoding: got, as: UTF8.self)
  }

  private func passes(_ request: String, _ answer: String, piece: Int = 1 << 16) throws -> Bool {
    try carry(request, from: client, to: docker, piece: piece) == request
      && carry(answer, from: docker, to: client, piece: piece) == answer
  }

  /// Sends a create request and returns the response, or "passed" if the request reached Docker. An
  /// intercepted request fails because weftd is not running.
  private func answerToCreation(_ body: String = "Content-Length: 2\r\n\r\n{}") throws -> String {
    let request = Self.create + body
    _ = try client.write(Array(request.utf8))
    var pollEntries = [client, docker].map {
      pollfd(fd: $0.number, events: Int16(POLLIN), revents: 0)
    }
    RelayEnd.wait(for: &pollEntries, milliseconds: 120_000)
    var passed: [UInt8] = []
    guard try docker.read(into: &passed, limit: 4096) ?? 0 == 0 else { return "passed" }
    return try carry("", from: docker, to: client, expecting: 12)
  }

  @Test(arguments: [1, 7, 1 << 16])
  func creationIsFoundBehindEveryKindOfMessage(piece: Int) throws {
    let long = String(repeating: Self.create, count: piece > 7 ? 40_000 : 3)
    let chunks =
      "Transfer-Encoding: chunked\r\n\r\n\(String(long.utf8.count, radix: 16));a=b\r\n\(long)\r\n"
      + "1\r\n\n\r\n0\r\nTrailer: 1\r\n\r\n"
    let whole = "content-LENGTH:  \(long.utf8.count) \r\n\r\n\(long)"
    for (request, answer) in [
      ("HEAD /_ping HTTP/1.1\n\n", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n"),
      ("PUT /a HTTP/1.1\r\n\(chunks)", "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\n\(whole)"),
      ("\r\nPOST /b HTTP/1.1\r\nA: b\r\n c\r\n\(whole)", "HTTP/1.1 200 OK\r\n\(chunks)"),
      (Self.create + "Content-Length: \(Self.hosts.count)\r\n\r\n\(Self.hosts)", Self.empty),
      (Self.create + "Content-Length: 3\r\n\r\n{x}", Self.empty),
    ] {
      #expect(try passes(request, answer, piece: piece), "\(request.prefix(20))")
    }
    #expect(try answerToCreation().hasPrefix("HTTP/1.1 503"))
  }

  @Test(arguments: ["HTTP/1.1 101 UPGRADED\r\n\r\n", "HTTP/1.1 200 OK\r\n\r\n"])
  func streamOfAContainerIsNotLookedAt(answer: String) throws {
    #expect(try passes("POST /containers/a/attach HTTP/1.1\r\n\r\n", answer + "x"))
    #expect(try answerToCreation() == "passed")
    // Output continues after the client half-closes.
    client.endWriting()
    #expect(try carry("", from: client, to: docker, expecting: 1) == "")
    #expect(try carry("more", from: docker, to: client) == "more")
  }

  @Test func refusedUpgradeLeavesTheConnectionOneOfHTTP() throws {
    let refusal = "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n"
    #expect(try passes("POST /exec/a/start HTTP/1.1\r\nUpgrade: tcp\r\n\r\n", refusal))
    let chunked = "Transfer-Encoding: chunked\r\n\r\n1\r\n{\r\n1\r\n}\r\n0\r\n\r\n"
    #expect(try answerToCreation(chunked).hasPrefix("HTTP/1.1 503"))
  }

  @Test(arguments: [
    "nonsense\r\n", create + "no field\r\n", create + "Content-Length: -1\r\n\r\n",
    create + "Content-Length: 1\r\nContent-Length: 2\r\n\r\n",
    create + "Content-Length: 99999999999999999999\r\n\r\n",
    create + "Transfer-Encoding: chunked\r\n\r\n7fffffffffffffff\r\n",
  ])
  func whatIsMalformedIsForDockerToAnswer(request: String) throws {
    #expect(try passes(request, "HTTP/1.1 400 Bad Request\r\n\r\n"))
  }

  @Test func requestThatIsTooLongIsRefusedBeforeItIsRead() throws {
    let answer = try answerToCreation("Content-Length: 9223372036854775807\r\n\r\n")
    #expect(answer.hasPrefix("HTTP/1.1 413"))
  }

  @Test func sessionEndsWithAClientThatWaitedForAnAnswer() throws {
    #expect(try passes("GET /events HTTP/1.1\r\n\r\n", ""))
    shutdown(client.number, Int32(SHUT_RDWR))
    #expect(over.wait(timeout: .now() + 120) == .success)
  }
}
