// SPDX-License-Identifier: Apache-2.0

import Foundation
import Mesh
import Testing

@testable import Transport

extension SocketTests {
  /// A slow reader stalls only its own session.
  @Suite struct SlowSessionTests {
    private static let readMost = (256 << 10) + MeshTCPSocketOptions.readLength

    @Test func slowConsumerHoldsTheSenderBackAndLosesNothing() throws {
      let length = 10 << 20
      let first = try TransportFixture()
      let second = try TransportFixture(consumes: false)
      let (ours, theirs) = try first.dial(second)
      for start in stride(from: 0, to: length, by: 1 << 20) {
        first.transport.send(stream(1 << 20, from: start), on: ours)
      }
      second.wait { $0.unconsumedLength >= 256 << 10 }
      // Data beyond the two socket buffers queues at the sender.
      var readings: [Int] = []
      first.wait { counts in
        readings.append(counts.unsentLength)
        return readings.count > 20 && Set(readings.suffix(20)).count == 1
      }
      #expect(first.transport.counts.unsentLength > 6 << 20)
      #expect(first.record.read { $0.congestion } == [ours: [true]])
      var consumed = 0
      while consumed < length {
        let received = try second.record.need { story in
          story.received[theirs].flatMap { $0.count > consumed ? $0.count : nil }
        }
        second.record.consume(received - consumed, on: theirs)
        consumed = received
      }
      #expect(second.record.read { $0.received[theirs] } == stream(length))
      #expect(second.record.read { $0.unconsumedMost } <= Self.readMost)
      first.wait { $0.unsentLength == 0 }
      second.wait { $0.unconsumedLength == 0 }
      let congestion = first.record.wait { $0.congestion[ours]?.count == 2 ? $0.congestion : nil }
      #expect(congestion == [ours: [true, false]])
    }

    @Test func silentReaderIsClosedWhileOthersGoOn() throws {
      let first = try TransportFixture { $0.unsentLengthMax = 1 << 20 }
      let second = try TransportFixture()
      let (ours, theirs) = try first.dial(second)
      let silent = try RawSocket()
      silent.connect(to: first.address)
      let session = try first.record.need { $0.accepted.first }
      var sent = 0
      while first.record.read({ $0.ends[session] }) == nil, sent < 64 << 20 {
        first.transport.send(stream(64 << 10), on: session)
        first.transport.send(stream(100, from: sent / (64 << 10) * 100), on: ours)
        sent += 64 << 10
        first.wait { $0.unsentLength <= 1 << 20 }
      }
      let reason = first.record.read { $0.ends[session] }
      #expect(reason?.hasPrefix("too slow: ") == true, "\(reason ?? "not closed")")
      let length = sent / (64 << 10) * 100
      #expect(second.record.wait { $0.received[theirs]?.count == length ? true : nil } == true)
      #expect(second.record.read { $0.received[theirs] } == stream(length))
      #expect(first.transport.counts.sessionsTooSlow == 1)
      first.wait { $0.unsentLength == 0 && $0.sessions == 1 }
    }

    @Test func readerThatTakesNothingIsClosedAfterAWhile() throws {
      let station = try TransportFixture { $0.sendStallMax = .milliseconds(100) }
      let silent = try RawSocket()
      silent.connect(to: station.address)
      let session = try station.record.need { $0.accepted.first }
      station.transport.send(stream(8 << 20), on: session)
      let reason = station.record.wait { $0.ends[session] }
      #expect(reason?.contains("read none") == true, "\(reason ?? "not closed")")
      #expect(silent.errorAtEnd() == ECONNRESET)
    }

    @Test func linkWithMostWaitingIsClosedWhenAllHoldTooMuch() throws {
      let station = try TransportFixture { $0.unsentLengthTotalMax = 7 << 20 }
      let (greedy, modest) = (try RawSocket(), try RawSocket())
      greedy.connect(to: station.address)
      let first = try station.record.need { $0.accepted.first }
      modest.connect(to: station.address)
      let second = try station.record.need { $0.accepted.dropFirst().first }
      // The kernel buffers less than 1 MiB of each.
      station.transport.send(stream(6 << 20), on: first)
      station.transport.send(stream(4 << 20), on: second)
      let reason = station.record.wait { $0.ends[first] }
      #expect(reason?.hasPrefix("too slow: ") == true)
      station.wait { $0.sessions == 1 && $0.unsentLength <= 4 << 20 }
      #expect(station.record.read { $0.ends[second] } == nil)
    }

    @Test func lessMakesASessionCongestedWhileMuchWaitsOnAll() throws {
      let station = try TransportFixture {
        $0.congestedLength = 15 << 20
        $0.unsentLengthTotalMax = 21 << 20
      }
      let (one, other) = (try RawSocket(), try RawSocket())
      one.connect(to: station.address)
      let first = try station.record.need { $0.accepted.first }
      other.connect(to: station.address)
      let second = try station.record.need { $0.accepted.dropFirst().first }
      station.transport.send(stream(6 << 20), on: first)
      station.transport.send(stream(10 << 20), on: second)
      #expect(station.record.wait { $0.congestion[second] } == [true])
      #expect(station.record.read { $0.ends.isEmpty })
      withExtendedLifetime((one, other)) {}
    }

    @Test func everythingSentBeforeTheEndIsReceivedThoughNothingIsConsumed() throws {
      let station = try TransportFixture(consumes: false) { $0.unconsumedLengthMax = 1000 }
      do {
        let caller = try RawSocket()
        caller.connect(to: station.address)
        #expect(caller.write(stream(100_000)) == 100_000)
      }
      let session = try station.record.need { $0.accepted.first }
      #expect(station.record.wait { $0.ends[session] } == DisconnectReason.closedByOtherEnd)
      #expect(station.record.read { $0.received[session] } == stream(100_000))
      #expect(station.record.read { $0.breaches } == [])
      station.wait { $0.sessions == 0 && $0.unconsumedLength == 0 }
    }
  }
}
