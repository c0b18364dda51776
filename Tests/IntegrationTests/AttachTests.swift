// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// `weft attach`, `detach` and `ps` with real namespaces.
  @Suite struct AttachTests {
    @Test(.timeLimit(.minutes(5))) func attachWritesHostsAndLeavesMulticastAloneIfAsked() throws {
      try Testbed.run(containers: 0) { bed in
        let container = try TestContainer(1)
        let name = container.namespace.name
        try bed.a.askMesh(
          "attach", "--netns", name, "--no-multicast-route", "--rewrite-hosts", "--add-host",
          "db:10.32.0.9", container.prefix)
        for (host, address) in [(name, "10.32.0.1 "), ("db", "10.32.0.9 ")] {
          #expect(try container.namespace.run("getent -s files hosts \(host)").hasPrefix(address))
        }
        #expect(try !container.namespace.ip("route").contains("224."))
        #expect(try bed.a.sendQuery(words("attach --netns \(name) --add-host db")).status == 64)
        let other = try bed.a.sendQuery(words("attach --netns \(name) --isolation 10.32.0.2/24"))
        #expect(other.errors.contains("detach it first"))
      }
    }

    @Test(.timeLimit(.minutes(5))) func containersGetAddressesAndTheOverlaysMTU() throws {
      try Testbed.run(containers: 1) { bed in
        let container = bed.containersOfA[0]
        let interface = try #require(container.interface)
        #expect(try container.namespace.addresses(of: interface) == [container.prefix])
        let link = try #require(
          try container.namespace.links().first { $0["ifname"] as? String == interface })
        #expect(link["mtu"] as? Int == 1450)
        let status = try bed.a.status()
        #expect(status.overlay_mtu == 1450)
        #expect(status.underlay.interface == "eth0")
        #expect(status.underlay.state == "up")
      }
    }

    @Test(.timeLimit(.minutes(5))) func processNamesItsNamespace() throws {
      try Testbed.run(containers: 1) { bed in
        let container = try TestContainer(60)
        let process = try container.namespace.start(words("sleep 50"))
        let before = try bed.a.namespace.interfaces()
        try eventually("the process is in its namespace") {
          let own = try FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/ns/net")
          let its = try FileManager.default.destinationOfSymbolicLink(
            atPath: "/proc/\(process.id)/ns/net")
          return own != its
        }
        let attached = try bed.a.sendQuery(["attach", "--pid", "\(process.id)", container.prefix])
        #expect(attached.status == 0, "\(attached)")
        try container.ping(bed.containersOfA[0])
        try container.ping(bed.containersOfB[0])
        let listed = try bed.a.attachments().first { $0.addresses.contains(container.prefix) }
        #expect(listed?.state == "attached")
        #expect(listed?.netns.contains("\(process.id)") == true, "\(String(describing: listed))")

        let detached = try bed.a.sendQuery(["detach", "--pid", "\(process.id)"])
        #expect(detached.status == 0, "\(detached)")
        #expect(detached.output.contains(container.address))
        #expect(try container.namespace.interfaces() == [])
        #expect(try bed.a.namespace.interfaces() == before)
        #expect(try bed.a.attachments().count == 1)
      }
    }

    @Test(.timeLimit(.minutes(5))) func secondAddressIsAddedAndTakenAway() throws {
      try Testbed.run(containers: 1) { bed in
        let container = bed.containersOfA[0]
        let interface = try #require(container.interface)
        let path = container.namespace.path
        let added = try bed.a.sendQuery(["attach", "--netns", path, "10.33.0.1/24"])
        #expect(added.status == 0, "\(added)")
        let both = try container.namespace.addresses(of: interface).sorted()
        #expect(both == [container.prefix, "10.33.0.1/24"])
        let taken = try bed.a.sendQuery(["detach", "--netns", path, "10.33.0.1/24"])
        #expect(taken.status == 0, "\(taken)")
        #expect(try container.namespace.addresses(of: interface) == [container.prefix])
        try container.ping(bed.containersOfB[0])
      }
    }

    @Test(.timeLimit(.minutes(5))) func impossibleAttachmentsAreRefusedAndLeaveNothing() throws {
      try Testbed.run(containers: 1) { bed in
        let fresh = try TestContainer(61)
        let before = try bed.a.namespace.interfaces()
        let absent = "/run/netns/weft-\(getpid())-absent"
        try expectRefusal(bed.a, ["attach", "--netns", absent, fresh.prefix], naming: absent)
        try expectRefusal(
          bed.a, ["attach", "--netns", bed.a.namespace.path, fresh.prefix], naming: "host's own")
        try expectRefusal(
          bed.a,
          ["attach", "--netns", fresh.namespace.path, fresh.prefix, "10.32.0.61/16"],
          naming: "given twice", status: 64)
        try fresh.namespace.ip("link add taken0 type bridge")
        try expectRefusal(
          bed.a,
          ["attach", "--netns", fresh.namespace.path, "--interface", "taken0", fresh.prefix],
          naming: "taken0")
        // Duplicate addresses are rejected, whether the owner is local or remote.
        let (own, distant) = (bed.containersOfA[0], bed.containersOfB[0])
        try own.pingUntilAnswered(distant)
        try expectRefusal(
          bed.a, ["attach", "--netns", fresh.namespace.path, own.prefix],
          naming: "\(own.address) is in use: ethwe of \(own.namespace.path) has it")
        try expectRefusal(
          bed.a, ["attach", "--netns", fresh.namespace.path, distant.prefix],
          naming: "\(distant.address) is in use")
        #expect(try fresh.namespace.interfaces() == ["taken0"])
        #expect(try bed.a.namespace.interfaces() == before)
        #expect(try bed.a.attachments().count == 1)
        try bed.containersOfA[0].ping(bed.containersOfB[0])
      }
    }

    @Test(.timeLimit(.minutes(5))) func detachOfWhatIsNotAttachedIsRefused() throws {
      try Testbed.run(containers: 1) { bed in
        // A name close to that of an attached container would add a line with a suggestion.
        let stranger = TestContainer(
          try TestNamespace("never-attached-stranger"), address: "10.32.0.62")
        try expectRefusal(
          bed.a, ["detach", "--netns", stranger.namespace.path], naming: stranger.namespace.name)
        #expect(try bed.a.attachments().count == 1)
      }
    }

    @Test(.timeLimit(.minutes(5))) func deletedContainerIsNoObstacleForTheNext() throws {
      try Testbed.run(containers: 1) { bed in
        let gone = try TestContainer(63)
        try bed.a.attach(gone)
        try gone.ping(bed.containersOfA[0])
        let next = try TestContainer(63)
        // The namespace outlives its path until its last process exits.
        try IntegrationTests.run(gone.namespace.command(["sh", "-c", "sleep 0.5 >&- 2>&- &"]))
        gone.namespace.delete()
        try bed.a.attach(next)
        try next.ping(bed.containersOfA[0])
        try next.ping(bed.containersOfB[0])
      }
    }

    /// Expects the command to exit with `status` and a one-line error containing `text`.
    private func expectRefusal(
      _ host: TestHost, _ arguments: [String], naming text: String, status: Int32 = 1
    ) throws {
      let outcome = try host.sendQuery(arguments)
      #expect(outcome.status == status, "\(outcome)")
      #expect(outcome.errors.contains(text), "\(outcome)")
      // Usage errors also print the usage text.
      if status == 1 { #expect(outcome.errorLines.count == 1, "\(outcome)") }
    }
  }
}
