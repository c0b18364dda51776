// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import TestSupport
import Testing

/// The connection lifecycle between simulated peers.
@Suite struct ConnectionTests {
  @Test(arguments: [nil, "secret"])
  func twoPeersConnect(password: String?) throws {
    var network = MachineNetwork(seed: testSeed())
    network.add(1, password: password)
    network.add(2, password: password)
    network.connect(1, to: 2)
    #expect(network.run(atMost: .seconds(10)) { $0.isFullMesh([1, 2]) })
    for number: UInt8 in [1, 2] {
      let report = network.report(number)
      let line = try #require(report.connections.first)
      #expect(report.connections.count == 1)
      #expect(line.isEncrypted == (password != nil))
      #expect(line.isOutbound == (number == 1))
      #expect(line.nickname == "host\(3 - number)")
      #expect(line.overlay == "fastdp")
      #expect(line.suite == (password == nil ? nil : "aes256gcm"))
      #expect(line.attributes["encrypted"] == (password == nil ? nil : "true"))
    }
    network.run(for: .seconds(3))
    let other = MachineNetwork.name(2)
    let forwarding = try #require(network.hosts[1]?.machine.forwarding)
    #expect(forwarding.broadcast == [other])
    #expect(forwarding.peers.map(\.nextHop) == [other])
    #expect(forwarding.peers.first?.shortID == network.hosts[2]?.machine.forwarding.shortID)
    let neighbour = try #require(forwarding.neighbours.first)
    #expect(neighbour.chosen == .fastdp)
    #expect(neighbour.sleeve?.remote == MachineNetwork.address(2))
    #expect(neighbour.isEncrypted == (password != nil))
    let report = network.report(1)
    #expect(report.peers.map(\.name) == [MachineNetwork.name(1), other])
    #expect(report.peers.allSatisfy { $0.connections.first?.isEstablished == true })
    #expect(report.unicastRoutes.map(\.via) == [.unknown, other])
  }

  @Test(arguments: [("one", "another"), ("one", nil), (nil, "one")] as [(String?, String?)])
  func wrongPasswordIsExplained(ours: String?, theirs: String?) throws {
    var network = MachineNetwork(seed: testSeed(3))
    network.add(1, password: ours)
    network.add(2, password: theirs)
    network.connect(1, to: 2)
    network.run(for: .seconds(1))
    let line = try #require(network.report(1).connections.first)
    #expect(line.state == .failed)
    #expect(line.problem.contains("password"), "\(line.problem)")
    #expect(try #require(line.retryAfter) > .zero)
    let notes = network.notes(1, "session refused") + network.notes(2, "session refused")
    #expect(notes.contains { $0.details["reason"]?.contains("password") == true })
    #expect(network.report(2).connections.isEmpty)
    #expect(network.report(1).counts.refusals.values.reduce(0, +) == 1)
    #expect(network.report(2).counts.refusals.values.reduce(0, +) == 1)
    #expect(network.report(1).counts.terminations == 0)
  }

  @Test(arguments: testSeeds(20))
  func ofTwoConnectionsBothEndsKeepTheSame(seed: UInt64) throws {
    var network = MachineNetwork(seed: seed)
    network.add(1)
    network.add(2)
    network.connect(1, to: 2)
    network.connect(2, to: 1)
    #expect(network.run(atMost: .seconds(10)) { $0.isFullMesh([1, 2]) }, "seed \(seed)")
    network.run(for: .seconds(600))
    #expect(network.isFullMesh([1, 2]))
    let one = try #require(network.report(1).connections.first)
    let other = try #require(network.report(2).connections.first)
    #expect(one.isOutbound != other.isOutbound, "seed \(seed)")
    #expect(network.report(1).connections.count == 1)
    #expect(network.report(2).connections.count == 1)
    // Each side dialled only once.
    #expect(network.hosts[1]?.dials.count == 1)
    #expect(network.hosts[2]?.dials.count == 1)
  }

  @Test func lowerNumberSurvivesAndOfEqualOnesNeither() throws {
    var outcomes: Set<Bool> = []
    for seed in testSeeds(10) {
      var bench = MachineBench(seed: seed)
      let links = [bench.join(2), bench.join(2)]
      let numbers = try links.map { try #require(bench.players[$0]).connectionUID }
      let survivor = numbers[0] < numbers[1] ? links[0] : links[1]
      #expect(bench.closed == Set(links).subtracting([survivor]), "seed \(seed)")
      #expect(bench.report.connections.count == 1)
      // Replacing a connection does not remove the peer from the topology.
      #expect(bench.forgotten.isEmpty)
      outcomes.insert(survivor == links[0])
      // Use a copy to predict the state machine's half of the next connection UID.
      var copy = bench
      let probe = copy.join(2) { $0.connectionID = 0 }
      let next = try #require(copy.players[probe]).connectionUID
      let number = try #require(bench.players[survivor]).connectionUID
      let equal = bench.join(2) { $0.connectionID = next ^ number }
      #expect(bench.closed == Set(links + [equal]), "seed \(seed)")
      #expect(bench.report.connections.isEmpty)
    }
    #expect(outcomes.count == 2)
  }

  @Test func targetsWithPortsDoNotFightEither() {
    for seed in testSeeds(10) {
      var network = MachineNetwork(seed: seed)
      network.add(1)
      network.add(2)
      for (from, to): (UInt8, UInt8) in [(1, 2), (2, 1)] {
        let target = MachineNetwork.target(to, hasPort: true)
        network.give(.connect([target], isReplacing: false), to: from)
      }
      #expect(network.run(atMost: .seconds(10)) { $0.isFullMesh([1, 2]) }, "seed \(seed)")
      network.run(for: .seconds(600))
      let dials = network.hosts.values.map(\.dials.count)
      #expect(dials == [1, 1], "seed \(seed)")
    }
  }

  @Test func restartedPeerIsConnectedAnew() throws {
    var network = MachineNetwork(seed: testSeed(5))
    network.add(1)
    network.add(2)
    network.connect(1, to: 2)
    #expect(network.run(atMost: .seconds(10)) { $0.isFullMesh([1, 2]) })
    network.run(for: .seconds(100))
    network.restart(2)
    #expect(network.run(atMost: .seconds(5)) { $0.established(1).isEmpty })
    #expect(network.run(atMost: .seconds(30)) { $0.isFullMesh([1, 2]) })
    network.run(for: .seconds(5))
    let uid = try #require(network.hosts[2]?.options.uid)
    #expect(network.report(1).peers.last?.uid == uid)
    #expect(network.hosts[1]?.forgotten == [MachineNetwork.name(2)])
    #expect(network.report(1).counts.terminations == 1)
  }

  @Test func peerThatRestartsWithoutAWordComesBack() {
    var network = MachineNetwork(seed: testSeed(6))
    network.add(1)
    network.add(2)
    network.connect(2, to: 1)
    #expect(network.run(atMost: .seconds(10)) { $0.isFullMesh([1, 2]) })
    network.restart(2, isSilent: true)
    network.connect(2, to: 1)
    #expect(network.run(atMost: .seconds(120)) { $0.isFullMesh([1, 2]) })
  }

  @Test func silentPeerIsDroppedWithinTenSeconds() {
    var network = MachineNetwork(seed: testSeed(7))
    network.add(1)
    network.add(2)
    network.connect(1, to: 2)
    #expect(network.run(atMost: .seconds(10)) { $0.isFullMesh([1, 2]) })
    network.run(for: .seconds(300))
    #expect(network.report(1).counts.terminations == 0)
    network.setCut(true, 1, 2)
    network.run(for: .seconds(5))
    #expect(network.isFullMesh([1, 2]))
    network.run(for: .seconds(5))
    #expect(network.report(1).counts.terminations == 1)
    #expect(network.report(2).counts.terminations == 1)
    #expect(network.report(2).peers.count == 1)
    #expect(network.hosts[2]?.machine.forwarding.neighbours == [])
    network.setCut(false, 1, 2)
    #expect(network.run(atMost: .seconds(60)) { $0.isFullMesh([1, 2]) })
  }

  @Test func connectionToOurselvesIsNeverTriedAgain() throws {
    var network = MachineNetwork(seed: testSeed(8))
    network.add(1)
    network.connect(1, to: 1)
    network.run(for: .seconds(2000))
    #expect(network.hosts[1]?.dials.count == 1)
    let line = try #require(network.report(1).connections.first)
    #expect(line.state == .failed && line.retryAfter == nil)
    #expect(line.problem.contains("ourselves") && line.isSelf)
    #expect(network.report(1).counts.terminations == 0)
  }

  @Test func peerWithOurNameIsNeverDialledAgain() throws {
    var network = MachineNetwork(seed: testSeed(9))
    network.add(1)
    network.add(2) { $0.name = MachineNetwork.name(1) }
    network.connect(1, to: 2)
    network.run(for: .seconds(2000))
    #expect(network.hosts[1]?.dials.count == 1)
    let line = try #require(network.report(1).connections.first)
    #expect(line.retryAfter == nil)
    #expect(line.problem.contains("02:00:00:00:00:01"))
    // An explicit connect request triggers another dial.
    network.connect(1, to: 2)
    network.run(for: .seconds(10))
    #expect(network.hosts[1]?.dials.count == 2)
  }

  @Test(arguments: testSeeds())
  func twoPartsAtTheLimitRejoin(seed: UInt64) {
    var network = MachineNetwork(seed: seed)
    for number: UInt8 in 1...8 { network.add(number) { $0.connectionCountMax = 3 } }
    network.setCut(true, 5, 1)
    for number: UInt8 in 2...8 { network.connect(number, to: number <= 5 ? 1 : 5) }
    network.run(for: .seconds(30))
    #expect(network.isFullMesh([1, 2, 3, 4]) && network.isFullMesh([5, 6, 7, 8]))
    network.setCut(false, 5, 1)
    network.run(for: .seconds(200))
    #expect(network.hosts.values.allSatisfy { $0.machine.forwarding.peers.count == 7 })
    let closed = network.report(1).counts.refusals["limit"]
    network.run(for: .seconds(600))
    #expect(network.report(1).counts.refusals["limit"] == closed)
  }

  @Test func connectionsBeyondTheLimitAreRefused() throws {
    var network = MachineNetwork(seed: testSeed(10))
    for number: UInt8 in 1...4 {
      network.add(number) {
        $0.connectionCountMax = number == 1 ? 2 : 0
        $0.hasDiscovery = false
      }
    }
    for number: UInt8 in 2...4 { network.connect(number, to: 1) }
    network.run(for: .seconds(20))
    #expect(network.established(1).count == 2)
    #expect(try #require(network.report(1).counts.refusals["limit"]) > 0)
    // The limit also suppresses outbound dials.
    network.connect(1, to: 2, 3, 4)
    network.run(for: .seconds(100))
    #expect(network.hosts[1]?.dials.count == 0)
    let suspended = network.report(1).connections.filter { $0.state == .suspended }
    #expect(suspended.count == 1)
    // A disconnect frees a slot.
    let leaving = try #require(network.established(1).min())
    network.stop(UInt8(leaving.bits & 0xFF))
    #expect(network.run(atMost: .seconds(400)) { $0.established(1).count == 2 })
  }

  @Test(arguments: [(true, true), (true, false), (false, false)])
  func framesAreClearOnlyOverPathsThatBothEndsTrust(one: Bool, other: Bool) throws {
    var network = MachineNetwork(seed: testSeed(11))
    let subnet = try #require(UnderlayPrefix("10.0.0.0/24"))
    network.add(1, password: "secret") { $0.trustedSubnets = one ? [subnet] : [] }
    network.add(2, password: "secret") { $0.trustedSubnets = other ? [subnet] : [] }
    network.connect(1, to: 2)
    #expect(network.run(atMost: .seconds(10)) { $0.isFullMesh([1, 2]) })
    for number: UInt8 in [1, 2] {
      let line = try #require(network.report(number).connections.first)
      #expect(line.isEncrypted == true)
      #expect((line.attributes["encrypted"] == "true") == !(one && other))
      #expect(line.overlay == "fastdp")
      #expect((line.suite == nil) == (one && other))
    }
  }
}
