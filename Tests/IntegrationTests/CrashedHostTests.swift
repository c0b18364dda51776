// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  @Suite struct CrashedHostTests {
    @Test(.timeLimit(.minutes(5))) func newHostReachesACrashedOneAndAvoidsItsReplicas() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let talk = TestServers()
        defer { withExtendedLifetime(talk) {} }
        let (a, b) = (try bed.addHost(1), try bed.addHost(2, peers: [1]))
        for host in [a, b] { try host.start() }
        try a.waitUntilConnected(2)
        let one = try bed.attachByItself(1, to: a, "--label", "app=web")
        let two = try bed.attachByItself(2, to: b, "--label", "app=web", "--name", "two")
        let open = try bed.attachByItself(3, to: b, "--name", "open")
        for (name, server) in [("one", one), ("two", two), ("open", open)] {
          try talk.serve(name, in: server.namespace)
        }
        try a.apply(policy: "two", "podSelector: {matchNames: [two]}, ingress: [{}]")
        try a.order("service create web --port 80 --replica app=web")
        let service = "tcp \(try a.order("dns-lookup web")) 80"
        try TestServers.expect("one two", one.namespace, service, count: 4)

        // The kernel takes over receiving about a second after the first peer has connected.
        try FastPathTests.waitUntilCarried(one, open, by: a, b)
        b.kill()
        try eventually("the crash is noticed") { try a.order("service ls").contains("unreachable") }
        #expect(try TestServers.sendQuery(one.namespace, service, count: 6) == ["one": 6])

        let c = try bed.addHost(3, peers: [1])
        try c.start()
        let late = try bed.attachByItself(4, to: c, "--name", "late", "10.32.7.7/12")
        try talk.serve("late", in: late.namespace)
        try TestServers.expect("open", late.namespace, "tcp \(open.address) 80")
        try open.namespace.ip("neighbour flush all")
        try TestServers.expect("late", open.namespace, "udp 10.32.7.7 80")
        #expect(try TestServers.sendQuery(late.namespace, service, count: 6) == ["one": 6])
        #expect(try c.order("dns-lookup open") == open.address)
        #expect(try c.sendQuery(words("why late open 80")).status == 0)
        #expect(try c.sendQuery(words("why late two 80")).output.contains("no weftd runs"))

        try b.start()
        try TestServers.expect("one two", late.namespace, service, count: 4)
        try TestServers.expect("open", late.namespace, "tcp \(open.address) 80")
      }
    }
  }
}
