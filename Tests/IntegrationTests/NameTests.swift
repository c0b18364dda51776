// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// Container name resolution with standard resolvers.
  @Suite struct NameTests {
    /// Attaches a named container that uses its host as DNS server.
    private func attach(
      _ number: Int, _ name: String, to host: TestHost, of bed: MeshBed
    ) throws -> TestContainer {
      try bed.attachByItself(number, to: host, "--name", name, "--resolver")
    }

    private func resolve(_ name: String, in container: TestContainer) throws -> [String] {
      let outcome = try attempt(
        container.namespace.command(["getent", "ahostsv4", name]), limit: .seconds(30))
      return Set(
        outcome.output.split(separator: "\n").compactMap { $0.split(separator: " ").first }
      )
      .map(String.init).sorted()
    }

    @Test(.timeLimit(.minutes(5))) func containersOfTwoHostsFindEachOther() throws {
      try MeshBed.run { bed in
        let (a, b) = (try bed.addHost(1), try bed.addHost(2, peers: [1]))
        for host in bed.hosts { try host.start() }
        try a.waitUntilConnected(2)
        let one = try attach(1, "one", to: a, of: bed)
        let two = try attach(2, "two", to: b, of: bed)
        try eventually("one knows two", within: .seconds(5)) {
          try resolve("two", in: one) == [two.address]
        }
        #expect(try resolve("one.weave.local", in: two) == [one.address])
        #expect(try resolve("nobody", in: two) == [])
        try one.namespace.run("ping -n -q -c 2 -i 0.05 -W 5 two.weave.local")
        let reverse = try one.namespace.run("dig +short -x \(two.address)")
        #expect(reverse == "two.weave.local.\n")
        try restarts(a, one, seenFrom: two)
        two.namespace.delete()
        try eventually("two is gone", within: .seconds(5)) { try resolve("two", in: one) == [] }
      }
    }

    /// Checks that DNS records survive a weftd crash and reappear on the other host.
    private func restarts(
      _ host: TestHost, _ container: TestContainer, seenFrom other: TestContainer
    ) throws {
      #expect(try host.sendQuery(["dns-add", "192.0.2.77", "-h", "printer"]).status == 0)
      host.kill()
      try host.start()
      #expect(try host.sendQuery(["dns-lookup", "one"]).output == container.address + "\n")
      #expect(try host.sendQuery(["dns-lookup", "printer"]).output == "192.0.2.77\n")
      try eventually("others know them again", within: .seconds(20)) {
        try resolve("one", in: other) == [container.address]
          && resolve("printer", in: other) == ["192.0.2.77"]
      }
    }
  }
}
