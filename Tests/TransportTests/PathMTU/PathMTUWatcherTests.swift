// SPDX-License-Identifier: Apache-2.0

import Foundation
import HostNetwork
import Inet
import Synchronization
import Testing

@testable import Transport

extension SocketTests {
  /// ICMP errors from a real router whose second link has MTU 1300.
  @Suite(.enabled(if: geteuid() == 0, "making network namespaces needs root"))
  struct PathMTUWatcherTests {
    private final class Heard: Sendable {
      private let complaints = Mutex<[PacketTooBigReport]>([])

      func add(_ complaint: PacketTooBigReport) { complaints.withLock { $0.append(complaint) } }

      var all: [PacketTooBigReport] { complaints.withLock { $0 } }
    }

    private struct Near: ~Copyable {
      let watcher: PathMTUWatcher
      let probe: ProbeSocket
      let heard = Heard()

      /// Watches for `ports`, and sends from port 6784.
      init(_ hosts: Hosts, ports: Set<UInt16>) throws {
        let heard = heard
        (watcher, probe) = try hosts.onNear {
          // A frozen clock limits reports to the initial burst.
          (
            try PathMTUWatcher(ports: ports, now: { 1 }) { heard.add($0) },
            try ProbeSocket(port: 6784)
          )
        }
      }

      deinit { watcher.stop() }

      func counts(are expected: (PathMTUWatcher.Counts) -> Bool) -> Bool {
        eventually { expected(watcher.counts) }
      }
    }

    private func far(_ port: UInt16) throws -> UnderlaySocketAddress {
      UnderlaySocketAddress(try #require(UnderlayAddress(Hosts.far)), port: port)
    }

    @Test func routersComplaintIsReported() throws {
      try Hosts.lend { hosts in
        let near = try Near(hosts, ports: [6784])
        let target = try far(9000)
        #expect(near.probe.send(1273, to: target))
        #expect(near.counts { $0.reported == 1 })
        #expect(near.heard.all == [PacketTooBigReport(destination: target, pathMTU: 1300)])
        #expect(near.watcher.counts.refused == 0)
      }
    }

    @Test func onlyPortsThatWereGivenLastAreHeardOf() throws {
      try Hosts.lend { hosts in
        let near = try Near(hosts, ports: [4789])
        #expect(near.probe.send(1400, to: try far(9000)))
        #expect(near.counts { $0.refused == 1 })
        near.watcher.setPorts([9001])
        #expect(near.probe.send(1400, to: try far(9001)))
        #expect(near.counts { $0.reported == 1 })
        #expect(near.heard.all.map(\.destination.port) == [9001])
      }
    }

    @Test func otherComplaintsAreNotHeard() throws {
      try Hosts.lend { hosts in
        let near = try Near(hosts, ports: [6784])
        // Triggers ICMP port unreachable.
        #expect(near.probe.send(100, to: try far(9000)))
        #expect(near.counts { $0.refused == 1 })
        #expect(near.heard.all.isEmpty)
      }
    }

    @Test func floodIsCountedAndWithheld() throws {
      try Hosts.lend { hosts in
        try hosts.liftRouterLimits()
        let near = try Near(hosts, ports: [6784])
        let target = try far(9000)
        // Send one at a time to avoid queue overflows.
        for number in 1...120 {
          #expect(near.probe.send(1400, to: target))
          #expect(near.counts { $0.reported + $0.withheld == number })
        }
        #expect(near.watcher.counts.reported == 100)
        #expect(near.watcher.counts.withheld == 20)
        #expect(near.heard.all.count == 100)
      }
    }

    @Test func stopLeavesNoSocketAndNoThread() throws {
      let threads = ProcessResources.threads
      for _ in 0..<5 {
        let watcher = try PathMTUWatcher(ports: [1]) { _ in }
        #expect(ProcessResources.rawSocketCount == 1)
        watcher.stop()
        watcher.stop()
        watcher.setPorts([2])
        #expect(watcher.counts == PathMTUWatcher.Counts())
      }
      #expect(ProcessResources.rawSocketCount == 0)
      #expect(ProcessResources.threads == threads)
    }
  }
}
