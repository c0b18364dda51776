// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import Mesh
import TestSupport
import Testing

@testable import Transport

extension SocketTests {
  @Suite struct StopTests {
    @Test func stopLeavesNoDescriptorAndNoThread() throws {
      // Warm up, so that the baseline includes the libraries' permanent resources.
      try TransportFixture().transport.stop()
      let (descriptors, threads) = (ProcessResources.descriptorCount, ProcessResources.threads)
      for _ in 0..<5 { try runAndStop() }
      #expect(eventually { ProcessResources.descriptorCount == descriptors })
      #expect(ProcessResources.threads == threads)
    }

    /// Stops with open sessions, queued data and a pending dial.
    private func runAndStop() throws {
      let (full, waiting) = (try RawSocket(), try RawSocket())
      let unanswering = UnderlaySocketAddress(
        UnderlayAddress(bits: 0x7F00_0001), port: full.listen(backlog: 0))
      waiting.connect(to: unanswering)
      let first = try TransportFixture()
      let second = try TransportFixture(consumes: false)
      let (ours, _) = try first.dial(second)
      first.transport.send(stream(8 << 20), on: ours)
      first.transport.dial(SessionIdentifier(2), unanswering)
      second.wait { $0.unconsumedLength >= 256 << 10 }
      first.transport.stop()
      second.transport.stop()
    }

    @Test func stopIsSeenAsResetAndNothingIsToldAfterIt() throws {
      let station = try TransportFixture()
      let caller = try RawSocket()
      caller.connect(to: station.address)
      _ = try station.record.need { $0.accepted.first }
      station.transport.stop()
      let told = station.record.read { $0.inputs.count }
      #expect(caller.errorAtEnd() == ECONNRESET)
      #expect(station.record.read { $0.inputs.count } == told)
      #expect(station.record.read { $0.ends.isEmpty })
    }

    @Test func whatIsAskedForAfterStopIsForgotten() throws {
      let station = try TransportFixture()
      station.transport.stop()
      station.transport.stop()
      station.transport.dial(SessionIdentifier(1), station.address)
      station.transport.send([1], on: SessionIdentifier(1))
      station.transport.consumed(1, on: SessionIdentifier(1))
      station.transport.close(SessionIdentifier(1))
      #expect(station.record.read { $0.inputs.isEmpty })
      #expect(station.transport.counts.sessions == 0)
    }

    @Test func portsAreFreeAgainAfterStop() throws {
      let station = try TransportFixture()
      let port = station.transport.localPort
      let other = try TransportFixture()
      _ = try other.dial(station)
      station.transport.stop()
      let next = try TransportFixture { $0.listen.port = port }
      _ = try other.dial(next, number: 2)
      #expect(next.transport.localPort == port)
    }
  }
}
