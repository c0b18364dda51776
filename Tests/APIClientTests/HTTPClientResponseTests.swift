// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@testable import APIClient
@testable import HTTP

@Suite struct HTTPClientResponseTests {
  private static let good =
    "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nDate:\r\nContent-Length: 4 \r\n\r\n[7]\n"

  /// Feeds the parser `pieces`, then EOF.
  private func read(
    _ pieces: [[UInt8]], bodyLengthMax: Int = 100
  ) throws(HTTPExchange.Failure) -> HTTPClientResponse? {
    var reader = HTTPResponseParser(bodyLengthMax: bodyLengthMax)
    for piece in pieces where !piece.isEmpty {
      if let answer = try reader.read(piece) { return answer }
    }
    return try reader.read([])
  }

  @Test func answerIsTheSameHoweverItArrives() throws {
    let bytes = Array(Self.good.utf8)
    let expected = HTTPClientResponse(status: 200, body: Array("[7]\n".utf8))
    for cut in 0...bytes.count {
      #expect(try read([Array(bytes[..<cut]), Array(bytes[cut...])]) == expected)
    }
    #expect(try read(bytes.map { [$0] }) == expected)
    #expect(try read([bytes + Array("more".utf8)]) == expected)
  }

  @Test func everyTruncationIsNoticed() {
    let bytes = Array(Self.good.utf8)
    for count in 0..<bytes.count {
      #expect(throws: HTTPExchange.Failure.closedEarly) { try read([Array(bytes[..<count])]) }
    }
  }

  @Test(arguments: [
    "HTTP/2 200 OK", "HTTP/1.1  200 OK", "HTTP/1.1 20 OK", "HTTP/1.1 +20 OK", "HTTP/1.1 100 Go on",
    "HTTP/1.1 600 ?", "HTTP/1.1", "", "http/1.1 200 OK", "HTTP/1.1 200 OK\r\nno field",
    "HTTP/1.1 200 OK\r\n: x", "HTTP/1.1 200 OK\r\nA b: x", "HTTP/1.1 200 OK\r\nContent-Length:",
    "HTTP/1.1 200 OK\r\nContent-Length: -1", "HTTP/1.1 200 OK\r\ncontent-length: 1 2",
    "HTTP/1.1 200 OK\r\nContent-Length: 99999999999999999999",
    "HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 1",
    "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked",
  ])
  func whatIsNotForSureAnAnswerIsNone(head: String) {
    #expect(throws: HTTPExchange.Failure.malformed) { try read([Array("\(head)\r\n\r\n".utf8)]) }
  }

  @Test func lengthsAreLimited() throws {
    let blanks = [UInt8](repeating: 32, count: HTTPResponseParser.headLengthMax + 1)
    #expect(throws: HTTPExchange.Failure.malformed) { try read([blanks]) }
    #expect(throws: HTTPExchange.Failure.tooLong) {
      try read([Array(Self.good.utf8)], bodyLengthMax: 3)
    }
    let endless = Array("HTTP/1.1 200 OK\r\n\r\n1234".utf8)
    #expect(throws: HTTPExchange.Failure.tooLong) { try read([endless], bodyLengthMax: 3) }
    #expect(try read([endless], bodyLengthMax: 4)?.body.count == 4)
  }

  @Test(arguments: testSeeds())
  func changedAnswersAreReadOrRefused(seed: UInt64) {
    var random = SeededGenerator(seed: seed)
    for _ in 0..<300 {
      var bytes = Array(Self.good.utf8)
      for _ in 0...random.number(below: 4) {
        bytes[random.number(below: bytes.count)] = UInt8(random.number(below: 256))
      }
      let answer = try? read([bytes])
      #expect((answer?.body.count ?? 0) <= 100, "\(random)")
    }
  }
}
