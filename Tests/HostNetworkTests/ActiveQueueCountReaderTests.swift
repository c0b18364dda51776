// SPDX-License-Identifier: Apache-2.0

import Forwarding
import HostNetwork
import Testing

extension KernelTests {
  @Suite struct ActiveQueueCountReaderTests {
    /// Counts queues in a namespace whose interfaces are not visible in this process's /sys.
    private func counts(_ name: String, in namespace: TestNamespace) throws -> QueueCounts {
      try namespace.run { () throws(HostNetworkError) in
        var netlink = try NetlinkSocket()
        return try ActiveQueueCountReader().counts(of: try netlink.existingLink(named: name))
      }
    }

    @Test func queuesInUseAreCountedAndNotThoseThatWereAllocated() throws {
      try withNamespaces(1) { namespaces in
        let host = namespaces[0]
        try host.ip("link add name a numtxqueues 3 numrxqueues 4 type veth peer name b")
        #expect(try counts("a", in: host) == QueueCounts(receive: 4, transmit: 3))
        try host.execute("ethtool -L a rx 2 tx 1")
        #expect(try counts("a", in: host) == QueueCounts(receive: 2, transmit: 1))
        #expect(try counts("lo", in: host) == QueueCounts(receive: 1, transmit: 1))
      }
    }

    /// For a tap, netlink reports 256 queues and ethtool none, but the kernel uses one.
    @Test func driverThatDoesNotTellIsNotNeeded() throws {
      try withNamespaces(1) { namespaces in
        try namespaces[0].execute("ip tuntap add dev t0 mode tap multi_queue")
        #expect(try counts("t0", in: namespaces[0]) == QueueCounts(receive: 1, transmit: 1))
      }
    }

    /// Every container has an `eth0`, often with the same ifindex.
    @Test func interfaceOfTheSameNameElsewhereIsNotTakenForIt() throws {
      try withNamespaces(2) { namespaces in
        for (queues, namespace) in zip([4, 2], namespaces) {
          let count = "numtxqueues \(queues) numrxqueues \(queues)"
          try namespace.ip("link add name a \(count) type veth peer name b")
        }
        let seen = try namespaces[0].run { () throws(HostNetworkError) in
          let counter = try ActiveQueueCountReader()
          var netlink = try NetlinkSocket()
          return (counter, try netlink.existingLink(named: "a"))
        }
        // The result must not depend on the calling thread's namespace.
        let asked = try namespaces[1].run { () throws(HostNetworkError) in
          try seen.0.counts(of: seen.1)
        }
        #expect(asked == QueueCounts(receive: 4, transmit: 4))
        #expect(try counts("a", in: namespaces[1]) == QueueCounts(receive: 2, transmit: 2))
      }
    }
  }
}
