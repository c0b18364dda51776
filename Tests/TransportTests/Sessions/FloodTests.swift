// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import Mesh
import Testing

@testable import Transport

extension SocketTests {
  /// Connection floods and idle connections do not disturb existing sessions.
  @Suite struct FloodTests {
    /// Performs `count` one-byte round trips.
    private func converse(
      _ first: TransportFixture, _ second: TransportFixture, _ count: Int, session: UInt64 = 1000
    ) throws {
      let (ours, theirs) = try first.dial(second, number: session)
      for number in 1...count {
        first.transport.send([UInt8(truncatingIfNeeded: number)], on: ours)
        _ = try second.record.need { $0.received[theirs]?.count == number ? number : nil }
        second.transport.send([UInt8(truncatingIfNeeded: number)], on: theirs)
        _ = try first.record.need { $0.received[ours]?.count == number ? number : nil }
      }
      first.transport.close(ours)
    }

    @Test func thousandConnectionsAreLetInSlowlyAndDisturbNobody() throws {
      let first = try TransportFixture()
      let second = try TransportFixture {
        $0.acceptBurst = 5
        $0.acceptInterval = .milliseconds(5)
        $0.acceptedSessionsMax = 16
      }
      let (ours, theirs) = try first.dial(second)
      let before = ProcessResources.descriptorCount
      var flood: [RawSocket] = []
      for number in 1...1000 {
        let socket = try RawSocket(isBlocking: false)
        socket.connect(to: second.address)
        flood.append(socket)
        guard number.isMultiple(of: 10) else { continue }
        first.transport.send(stream(10, from: number - 10), on: ours)
        let count = number
        _ = try second.record.need { $0.received[theirs]?.count == count ? count : nil }
        // The client sockets, the accepted sessions, and one being rejected.
        #expect(ProcessResources.descriptorCount <= before + flood.count + 16 + 1)
      }
      #expect(second.record.read { $0.received[theirs] } == stream(1000))
      second.wait { $0.sessionsRefused > 50 && $0.acceptsDelayed > 50 }
      #expect(second.transport.counts.sessions <= 16)
      flood = []
      second.wait { $0.sessions == 1 }
      try converse(first, second, 10)
      #expect(second.record.read { $0.ends[theirs] } == nil)
    }

    @Test func moreSessionsThanThereMayBeAreRefusedUntilOneEnds() throws {
      let station = try TransportFixture { $0.acceptedSessionsMax = 2 }
      let first = try RawSocket()
      first.connect(to: station.address)
      var second: RawSocket? = try RawSocket()
      second?.connect(to: station.address)
      station.wait { $0.sessions == 2 }
      let third = try RawSocket()
      third.connect(to: station.address)
      #expect(third.errorAtEnd() == ECONNRESET)
      #expect(station.transport.counts.sessionsRefused == 1)
      second = nil
      station.wait { $0.sessions == 1 }
      let fourth = try RawSocket()
      fourth.connect(to: station.address)
      station.wait { $0.sessionsAccepted == 3 }
    }

    @Test func wantOfDescriptorsIsWaitedOutWhileSessionsGoOn() throws {
      let (first, second) = (try TransportFixture(), try TransportFixture())
      let (ours, theirs) = try first.dial(second)
      let late = try RawSocket()
      let unread = ProcessResources.lowerDescriptorLimit()
      late.connect(to: second.address)
      let failed = eventually { second.transport.counts.acceptsFailed >= 2 }
      for number in 1...50 {
        first.transport.send([UInt8(number)], on: ours)
        _ = second.record.wait { $0.received[theirs]?.count == number ? number : nil }
      }
      let failures = second.transport.counts.acceptsFailed
      ProcessResources.restoreDescriptorLimit(unread)
      #expect(failed)
      // A busy loop would fail far more often.
      #expect(failures < 1000)
      #expect(second.record.read { $0.received[theirs]?.count } == 50)
      second.wait { $0.sessionsAccepted == 2 }
    }

    @Test func connectionsThatSayLittleHoldLittle() throws {
      let station = try TransportFixture()
      let threads = ProcessResources.threads
      var silent: [RawSocket] = []
      for number in 0..<200 {
        let socket = try RawSocket()
        socket.connect(to: station.address)
        if number.isMultiple(of: 2) { socket.write([0x77]) }
        silent.append(socket)
      }
      station.wait { $0.sessions == 200 && $0.sessionsAccepted == 200 }
      let whole = station.record.wait { $0.received.count == 100 ? true : nil }
      #expect(whole == true)
      #expect(ProcessResources.threads == threads)
      station.wait { $0.unconsumedLength == 0 && $0.unsentLength == 0 }
      try converse(station, station, 10)
      silent = []
      station.wait { $0.sessions == 0 }
    }

    @Test func connectionsThatEndAtOnceLeaveNothing() throws {
      let station = try TransportFixture()
      for _ in 0..<300 {
        let socket = try RawSocket()
        socket.connect(to: station.address)
        socket.discardAtClose()
      }
      try converse(station, station, 10, session: 1001)
      station.wait { $0.sessions == 0 }
      // Every reported session has ordered events and a close.
      #expect(station.record.read { $0.breaches } == [])
      #expect(station.record.read { story in story.accepted.allSatisfy { story.ends[$0] != nil } })
    }

    @Test func thoseWhoSayTooMuchAreHeldBackEach() throws {
      let first = try TransportFixture()
      let second = try TransportFixture(consumes: false)
      let (ours, theirs) = try first.dial(second)
      let before = second.transport.counts.sessions
      var writers: [RawSocket] = []
      for _ in 0..<16 {
        let writer = try RawSocket(isBlocking: false)
        writer.connect(to: second.address)
        // Otherwise the FIN would queue behind unread data.
        writer.discardAtClose()
        writers.append(writer)
      }
      second.wait { $0.sessionsAccepted == before + 16 }
      let most = (256 << 10) + MeshTCPSocketOptions.readLength
      let piece = stream(64 << 10)
      // Saturate all writers while the existing session stays active.
      for round in 1...200 {
        for writer in writers { writer.write(piece) }
        first.transport.send([UInt8(round)], on: ours)
        _ = try second.record.need { $0.received[theirs]?.count == round ? round : nil }
      }
      second.wait { $0.unconsumedLength >= 16 * (256 << 10) }
      #expect(second.transport.counts.unconsumedLength <= 16 * most + 200)
      #expect(second.record.read { $0.unconsumedMost } <= most)
      writers = []
      second.wait { $0.sessions == before }
      second.wait { $0.unconsumedLength == 200 }
    }
  }
}
