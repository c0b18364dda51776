// SPDX-License-Identifier: Apache-2.0

import DNS
import TestSupport
import Testing

@Suite struct TCPMessageFramerTests {
  @Test(arguments: testSeeds())
  func messagesAreTheSameHoweverTheyAreCut(seed: UInt64) throws {
    var generator = SeededGenerator(seed: seed)
    let messages = (0..<20).map { _ in
      let length = 12 + generator.number(below: 600)
      return generator.bytes(length)
    }
    let bytes = try messages.flatMap { try #require(TCPMessageFramer.framed($0)) }
    var stream = TCPMessageFramer()
    var seen: [[UInt8]] = []
    var position = 0
    while position < bytes.count {
      let end = min(bytes.count, position + 1 + generator.number(below: 900))
      stream.append(bytes[position..<end])
      while let message = try stream.next() { seen.append(message) }
      position = end
    }
    #expect(seen == messages && stream.waitingCount == 0, "\(generator)")
  }

  @Test func lengthThatIsNoMessageEndsTheConnection() {
    var stream = TCPMessageFramer()
    stream.append([0, 11])
    #expect(throws: DNSError(.short, offset: 11)) { try stream.next() }
  }

  @Test func longestMessageHas65535Bytes() {
    #expect(TCPMessageFramer.framed([UInt8](repeating: 0, count: 65_535))?.prefix(2) == [255, 255])
    #expect(TCPMessageFramer.framed([UInt8](repeating: 0, count: 65_536)) == nil)
  }
}
