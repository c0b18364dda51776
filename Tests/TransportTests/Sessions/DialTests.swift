// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import Mesh
import TestSupport
import Testing

@testable import Transport

extension SocketTests {
  /// Dial failures and their error messages.
  @Suite struct DialTests {
    private let session = SessionIdentifier(3)

    private func failure(_ station: TransportFixture, _ remote: UnderlaySocketAddress) -> String {
      station.transport.dial(session, remote)
      return station.record.wait { $0.ends[session] } ?? "nothing was told"
    }

    @Test func nobodyListens() throws {
      let station = try TransportFixture()
      let port = try RawSocket().listen(backlog: 1)
      let reason = failure(station, UnderlaySocketAddress(station.address.address, port: port))
      #expect(reason == "connection refused: no peer listens there")
      #expect(station.transport.counts.dialsFailed == 1)
      station.wait { $0.sessions == 0 }
    }

    @Test func nobodyAnswers() throws {
      // The kernel accepts backlog + 1 connections and ignores further SYNs.
      let (full, waiting) = (try RawSocket(), try RawSocket())
      let port = full.listen(backlog: 0)
      let address = UnderlaySocketAddress(UnderlayAddress(bits: 0x7F00_0001), port: port)
      waiting.connect(to: address)
      let station = try TransportFixture { $0.dialTimeout = .milliseconds(200) }
      #expect(failure(station, address) == "timed out: nothing answers at that address")
      station.wait { $0.sessions == 0 }
    }

    @Test func addressCannotBeDialled() throws {
      let station = try TransportFixture()
      let reason = failure(
        station, UnderlaySocketAddress(UnderlayAddress(bits: 0xFFFF_FFFF), port: 6783))
      #expect(!reason.isEmpty && reason != "nothing was told")
      station.wait { $0.sessions == 0 && $0.dialsFailed == 1 }
    }

    @Test func tooManyAreDialledAtOnce() throws {
      let other = try TransportFixture()
      let station = try TransportFixture { $0.dialedSessionsMax = 2 }
      _ = try station.dial(other, number: 1)
      _ = try station.dial(other, number: 2)
      #expect(failure(station, other.address).hasPrefix("too many connections: 2 "))
      station.transport.close(SessionIdentifier(1))
      _ = try station.dial(other, number: 4)
    }

    @Test func dialThatIsClosedBeforeItsAnswerTellsNothing() throws {
      let (full, waiting) = (try RawSocket(), try RawSocket())
      let port = full.listen(backlog: 0)
      let address = UnderlaySocketAddress(UnderlayAddress(bits: 0x7F00_0001), port: port)
      waiting.connect(to: address)
      let station = try TransportFixture()
      for number in 1...10 {
        station.transport.dial(SessionIdentifier(UInt64(number)), address)
        station.transport.close(SessionIdentifier(UInt64(number)))
      }
      _ = try station.dial(station, number: 99)
      station.wait { $0.sessions == 2 }
      #expect(station.record.read { $0.inputs.count } == 2)
    }

    @Test func portOfAnotherIsNotListenedAt() throws {
      let station = try TransportFixture()
      let error = #expect(throws: TransportError.self) {
        _ = try TransportFixture { $0.listen.port = station.transport.localPort }
      }
      #expect(error?.description.contains("TCP port \(station.transport.localPort)") == true)
    }

    /// At boot, the address may be assigned after the daemon starts.
    @Test func addressThatThisHostDoesNotHaveIsListenedAtAllTheSame() throws {
      let station = try TransportFixture(address: "192.0.2.1")
      #expect(station.transport.localPort > 0)
    }
  }
}
