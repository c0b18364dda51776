// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

extension RealHosts {
  /// Automatic address allocation and its persistence across `weftd` restarts.
  @Suite struct AddressTests {
    @Test(.timeLimit(.minutes(5))) func containersGetAddressesThatNobodyElseHas() throws {
      try MeshBed.run { bed in
        let (a, b) = (try bed.addHost(1), try bed.addHost(2, peers: [1]))
        for host in bed.hosts { try host.start() }
        try a.waitUntilConnected(2)
        let containers = [
          try bed.attachByItself(1, to: a), try bed.attachByItself(2, to: b),
          try bed.attachByItself(3, to: b, "net:10.40.0.0/24"), try bed.attachByItself(4, to: a),
        ]
        #expect(Set(containers.map(\.address)).count == 4, "\(containers.map(\.address))")
        #expect(containers[2].address.hasPrefix("10.40.0."))
        try containers[0].pingEventually(containers[1])
        try containers[1].ping(containers[3], count: 10)
        #expect(try a.sendQuery(["status", "ipam"]).output.contains("host2"))
        let detached = try b.sendQuery(["detach", "--netns", containers[1].namespace.path])
        #expect(detached.output == containers[1].address + "\n")
        #expect(try bed.attachByItself(5, to: b).address == containers[1].address)
        try refusals(at: a, containers)
        try resetByForce(b, of: containers[2])
      }
    }

    private func resetByForce(_ host: TestHost, of container: TestContainer) throws {
      #expect(try host.call("POST", "/ip/somebody").hasPrefix("200"))
      #expect(try host.sendQuery(["reset"]).errors.contains("weft reset --force"))
      #expect(try host.attachments().count == 2)
      let reset = try host.sendQuery(["reset", "--force"])
      #expect(reset.output.contains("handed over"), "\(reset)")
      #expect(try host.attachments().isEmpty)
      #expect(try !container.namespace.run("ip address").contains(container.address))
    }

    private func refusals(at host: TestHost, _ containers: [TestContainer]) throws {
      let path = containers[0].namespace.path
      for (argument, reason) in [
        (containers[3].address + "/12", "has it"), ("net:10.40.0.1/24", "bits set"),
        ("net:10.40.0.0/31", "fewer than 4"), ("net:192.168.0.0/24", "outside"),
      ] {
        let outcome = try host.sendQuery(["attach", "--netns", path, argument])
        #expect(outcome.status != 0 && outcome.errors.contains(reason), "\(outcome)")
      }
    }

    @Test(.timeLimit(.minutes(5))) func hostWithoutAMeshSaysWhatToAdd() throws {
      try MeshBed.run { bed in
        let host = try bed.addHost(1)
        try host.writeConfig(host.config(peers: []))
        try host.start()
        let outcome = try host.sendQuery(["attach", "--netns", host.namespace.path])
        #expect(outcome.status == 1 && outcome.errors.contains("[mesh]"), "\(outcome)")
      }
    }

    @Test(.timeLimit(.minutes(60))) func acknowledgedAddressesSurviveEveryCrash() throws {
      let environment = ProcessInfo.processInfo.environment
      let count =
        environment["WEFT_CRASH_COUNT"].flatMap { Int($0) }
        ?? (environment["WEFT_SOAK"] == "1" ? 1000 : 50)
      try MeshBed.run { bed in
        let host = try bed.addHost(1)
        var held: [String: String] = [:]
        var random = SeededGenerator(seed: testSeed())
        for round in 0..<count {
          try host.start()
          try check(held, at: host)
          let burst = try host.namespace.start(Peer.command("allocate", [host.socket, "\(round)"]))
          // On a busy machine, the client takes longer to start than the pause below.
          if round % 5 != 0 {
            try eventually("the burst has begun", within: .seconds(60)) {
              burst.output.split(separator: "\n").count > 2
            }
          }
          Thread.sleep(forTimeInterval: Double.random(in: 0.02...0.3, using: &random))
          host.kill()
          _ = burst.wait(.seconds(10))
          for line in burst.output.split(separator: "\n") {
            let parts = line.split(separator: " ").map(String.init)
            guard parts.count == 2 else { continue }
            #expect(held[parts[1]] == nil, "\(parts[1]) is given twice, in round \(round)")
            held[parts[1]] = parts[0]
          }
        }
        print("figure: \(held.count) addresses over \(count) crashes")
        #expect(held.count > count)
        try host.start()
        try check(held, at: host)
      }
    }

    private func check(_ held: [String: String], at host: TestHost) throws {
      let known = Set(try host.call("GET", "/ip").split(separator: "\"").map(String.init))
      for (address, holder) in held where !known.contains(address) {
        Issue.record("\(address) of \(holder) is gone")
      }
    }

    @Test(.timeLimit(.minutes(5))) func hostIsExposedAndIsSoAgainAfterARestart() throws {
      try MeshBed.run { bed in
        let host = try bed.addHost(1)
        try host.start()
        let exposed = try host.sendQuery(["expose"]).output.trimmingCharacters(in: .newlines)
        #expect(
          try host.sendQuery(["expose"]).output == exposed + "\n", "once more changes nothing")
        // The allocator also skips addresses assigned to the host manually.
        try host.namespace.ip("address add 10.32.0.2/12 dev weft0")
        let container = try bed.attachByItself(1, to: host)
        #expect(container.address != exposed && container.address != "10.32.0.2")
        try host.namespace.run("ping -n -q -c 2 -i 0.05 -W 5 \(container.address)")
        try container.namespace.run("ping -n -q -c 2 -i 0.05 -W 5 \(exposed)")
        host.stop()
        try host.start()
        try eventually("weft0 has its address again", within: .seconds(10)) {
          try host.namespace.run("ip -4 address show dev weft0").contains("\(exposed)/")
        }
        #expect(
          try host.sendQuery(["hide", "10.32.9.9"]).output == "", "it does not have that one")
        #expect(try host.sendQuery(["hide", exposed]).output == exposed + "\n")
        #expect(try !host.namespace.run("ip -4 address show dev weft0").contains(exposed))
        #expect(try host.sendQuery(["hide", exposed]).status == 0, "a second time is no error")
      }
    }
  }
}
