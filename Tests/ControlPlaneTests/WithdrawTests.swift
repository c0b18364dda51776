// SPDX-License-Identifier: Apache-2.0

import ControlPlaneTestSupport
import Forwarding
import ForwardingAPI
import Inet
import Synchronization
import Testing

@testable import Components
@testable import ControlPlane

/// Tests removing a port while its container is still sending.
@Suite struct WithdrawTests {
  /// A fake engine that produces MAC learning events.
  private final class BusyEngine: IdleEngine {
    private let learnEvents = Mutex<[MACLearnEvent]>([])

    func see(_ station: MACAddress, behind port: PortIndex) {
      learnEvents.withLock { $0.append(MACLearnEvent(mac: station.bits, location: Location(port))) }
    }

    func takeLearnEvents(_ body: (MACLearnEvent) -> Void) {
      let taken = learnEvents.withLock { learnEvents in
        defer { learnEvents = [] }
        return learnEvents
      }
      taken.forEach(body)
    }
  }

  @Test func stationsOfAPortThatWentAreNotLearnedBehindTheNextOne() throws {
    let engine = BusyEngine()
    let station = MACAddress(bits: 0x0200_0000_0001)
    let port = PortIndex(2)
    let dispatcher = try Dispatcher(.plain, Dependencies(engine: engine))
    dispatcher.pass(.portOpened(port, receivesFloods: true))
    engine.see(station, behind: port)
    dispatcher.pass(.workersReported)
    #expect(dispatcher.macReports().map(\.mac) == [station])
    dispatcher.run { outbox in
      outbox.send(.tables(.portLeft(port)))
      outbox.sendOncePublished(.event(.portClosing(port)))
      engine.see(station, behind: port)
    }
    // Another container gets the port.
    dispatcher.pass(.portOpened(port, receivesFloods: true))
    dispatcher.pass(.workersReported)
    #expect(dispatcher.macReports().isEmpty)
  }
}
