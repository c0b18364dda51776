// SPDX-License-Identifier: Apache-2.0

import DNS
import DNSAPI
import Foundation
import Inet
import NameServer
import Synchronization
import Testing

@Suite struct ConnectionTests {
  @Test func queriesNeedNotWaitForAnswers() throws {
    let station = try ServerFixture(servers: [200])
    let firstAnswer = DispatchSemaphore(value: 0)
    defer { firstAnswer.signal() }
    let other = try MockServer(at: station.place(200)) { query, _ in
      firstAnswer.wait()
      return [MockServer.answer(query).bytes()]
    }
    let socket = try TestSocket(.tcp)
    try socket.connect(to: station.place(1))
    let names = ["www.example.org"] + Array(repeating: "big", count: 300)
    var bytes: [UInt8] = []
    for (index, text) in names.enumerated() {
      bytes +=
        TCPMessageFramer.framed(
          ServerFixture.query(text, identifier: UInt16(index)).bytes()) ?? []
    }
    // Send in chunks that ignore message boundaries, then half-close.
    for start in stride(from: 0, to: bytes.count, by: 1001) {
      socket.send(Array(bytes[start..<min(start + 1001, bytes.count)]))
    }
    shutdown(socket.descriptor, Int32(SHUT_WR))
    var stream = TCPMessageFramer()
    var identifiers: [UInt16] = []
    while let piece = socket.receive(), !piece.isEmpty {
      stream.append(piece)
      while let message = try stream.next() {
        identifiers.append(try DNSMessage(message).identifier)
        firstAnswer.signal()
      }
    }
    #expect(identifiers.sorted() == Array(0...300) && identifiers.first != 0)
    #expect(other.heard.count == 1)
  }

  @Test func clientThatDoesNotTakeItsAnswersHasToGo() throws {
    let station = try ServerFixture { $0.idleTime = .milliseconds(400) }
    let socket = try TestSocket(.tcp, timeout: 100)
    try socket.set(SO_RCVBUF, 4096 as Int32)
    try socket.connect(to: station.place(1))
    let query = TCPMessageFramer.framed(ServerFixture.query("big").bytes()) ?? []
    let queries = Array(repeatElement(query, count: 100).joined())
    var sentCount = 0
    while sentCount < 50 << 20 {
      let count = socket.send(queries)
      guard count > 0 else { break }
      sentCount += count
    }
    // The server applied backpressure.
    #expect(sentCount < 50 << 20)
    try station.wait("the end") { station.server.counts.drops[.slow] == 1 }
    #expect(try station.sendQuery("web", over: .tcp).addresses.count == 1)
  }

  @Test func clientThatWasIdleForLongestGoesForANewOne() throws {
    let station = try ServerFixture { $0.connectionsMax = 4 }
    let sockets = try (0..<6).map { _ in
      let socket = try TestSocket(.tcp)
      try socket.connect(to: station.place(1))
      socket.send(TCPMessageFramer.framed(ServerFixture.query("web").bytes()) ?? [])
      #expect(try socket.nextMessage() != nil)
      return socket
    }
    #expect(sockets[0].receive() == [] && sockets[1].receive() == [])
    for socket in sockets[2...] {
      socket.send(TCPMessageFramer.framed(ServerFixture.query("web").bytes()) ?? [])
      #expect(try socket.nextMessage() != nil)
    }
    #expect(station.server.counts.drops[.crowded] == 2)
  }

  @Test func idleClientAndOneThatSendsNoMessagesHaveToGo() throws {
    let station = try ServerFixture { $0.idleTime = .milliseconds(200) }
    let (idle, noisy) = (try TestSocket(.tcp), try TestSocket(.tcp))
    try idle.connect(to: station.place(1))
    try noisy.connect(to: station.place(1))
    noisy.send([0, 3, 1, 2, 3])
    #expect(noisy.receive() == [] && idle.receive() == [])
    #expect(station.server.counts.drops[.malformed] == 1)
    #expect(station.server.counts.drops[.slow] == 0)
  }

  @Test func stopUnderLoadEndsAtOnceAndFreesTheAddress() throws {
    let station = try ServerFixture(servers: [200])
    let silent = try MockServer(at: station.place(200)) { _, _ in [] }
    let isOver = Atomic(false)
    let ended = DispatchGroup()
    for transport in DNSTransport.allCases {
      let socket = try TestSocket(transport, timeout: 50)
      try socket.connect(to: station.place(1))
      let queries = ["web", "big", "www.example.org"].map { ServerFixture.query($0).bytes() }
      ended.enter()
      Thread.detachNewThread {
        while !isOver.load(ordering: .relaxed) {
          for query in queries {
            socket.send(transport == .udp ? query : TCPMessageFramer.framed(query) ?? [])
          }
          _ = socket.receive()
        }
        ended.leave()
      }
    }
    try station.wait("load") { station.server.counts.upstream.asked > 100 }
    // The clock stands still, so a stop that waited for the open queries would never end.
    station.server.stop()
    #expect(station.server.counts.upstream.unanswered == 0)
    for transport in DNSTransport.allCases {
      let socket = try TestSocket(transport)
      // A child process spawned by another test briefly inherits the sockets.
      try station.wait("a free address") { (try? socket.bind(to: station.place(1))) != nil }
    }
    isOver.store(true, ordering: .relaxed)
    ended.wait()
    station.server.listen(at: [station.home])
    station.server.stop()
    #expect(!silent.heard.isEmpty)
  }
}
