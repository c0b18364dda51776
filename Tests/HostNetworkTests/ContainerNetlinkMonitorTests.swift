// SPDX-License-Identifier: Apache-2.0

import Glibc
import HostNetwork
import Inet
import TestSupport
import Testing

extension KernelTests {
  @Suite struct ContainerNetlinkMonitorTests {
    @Test(arguments: ["fd00:5::7", "fe80::7"])
    func aNewIPv6AddressIsReported(text: String) throws {
      try withNamespaces { namespaces in
        let (host, container) = (namespaces[0], namespaces[1])
        // A veth that stays down assigns a netnsid and gets no address of its own.
        try host.ip("link add h0 type veth peer name p0 netns \(container.path)")
        try host.ip("link show")
        try container.ip("link set lo up")
        let added = UnderlayPrefix(try underlay(text), clamping: 64)
        let path = container.path
        let events = try host.run { () throws(HostNetworkError) in
          var monitor = try ContainerNetlinkMonitor()
          try NetworkNamespace(path: path).run { () throws(HostNetworkError) in
            var netlink = try NetlinkSocket()
            try netlink.addUnderlayAddress(added, to: InterfaceIndex(rawValue: 1))
          }
          // The kernel sends the notification from a work queue.
          var events: Set<ContainerNetlinkEvent> = []
          var deadline = PollingDeadline(after: .seconds(10), interval: .milliseconds(10))
          while events.isEmpty, deadline.pause() { events = try monitor.drain() }
          return events
        }
        #expect(events.contains { if case .rerouted = $0 { true } else { false } })
      }
    }

    @Test func changesInsideOfAContainerAreHeard() throws {
      try withNamespaces { namespaces in
        let (host, path) = (namespaces[0], namespaces[1].path)
        // Automatic link-local addresses would cause events at any time.
        for namespace in namespaces {
          try namespace.execute("sysctl -qw net.ipv6.conf.default.addr_gen_mode=1")
        }
        let extra = try prefix("10.78.0.1/24")
        let wanted = AttachSpecification(
          namespacePath: path, addresses: [], mtu: 1400, queueCount: 1, hostEnd: "weft-00000001")
        let outcome = try host.run { () throws(HostNetworkError) in
          var generator = SeededGenerator(seed: testSeed(5))
          let attached = try PreparedInterface(wanted, using: &generator).finish()
          var monitor = try ContainerNetlinkMonitor()
          let before = try monitor.drain()
          var netlink = try NetlinkSocket()
          // A change on the host end must not be reported.
          try netlink.addAddress(extra, to: attached.hostEndIndex)
          let own = try monitor.drain()
          try NetworkNamespace(path: path).run { () throws(HostNetworkError) in
            var netlink = try NetlinkSocket()
            let link = try netlink.existingLink(named: "ethwe")
            try netlink.addAddress(extra, to: link.index)
            var changes = LinkChanges()
            changes.alias = "changed"
            try netlink.change(link.index, changes)
          }
          return (attached.peer, before, own, try monitor.drain())
        }
        let peer = try #require(outcome.0)
        let number = try #require(peer.namespace)
        #expect(outcome.1.isEmpty)
        #expect(outcome.2.isEmpty, "the host's own changes are another monitor's")
        #expect(
          outcome.3 == [.changed(peer.index, namespace: number), .rerouted(namespace: number)])
      }
    }
  }
}
