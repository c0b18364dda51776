// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import TestSupport
import Testing

/// Reconnection speed after brief outages.
@Suite struct ReturnTests {
  /// Returns a network in which each host dials the previous one.
  private func chain(
    _ count: UInt8, hasDiscovery: Bool = true, seed: UInt64 = testSeed()
  ) -> MachineNetwork {
    var network = MachineNetwork(seed: seed)
    for number in 1...count {
      network.add(number, password: "secret") { $0.hasDiscovery = hasDiscovery }
      if number > 1 { network.connect(number, to: number - 1) }
    }
    network.run(for: .seconds(8))
    return network
  }

  /// Whether every host has a route to, and the current short ID of, every other host.
  private func carriesFrames(_ network: MachineNetwork) -> Bool {
    network.hosts.values.allSatisfy { host in
      network.hosts.values.filter { $0.options.name != host.options.name }.allSatisfy { other in
        let peer = host.machine.forwarding.peers.first { $0.name == other.options.name }
        return peer?.nextHop != nil && peer?.shortID == other.machine.forwarding.shortID
      }
    }
  }

  @Test(arguments: [(2, true), (5, true), (3, false)] as [(UInt8, Bool)])
  func framesPassAMomentAfterARestart(count: UInt8, hasDiscovery: Bool) {
    for number in 1...count {
      var network = chain(count, hasDiscovery: hasDiscovery)
      network.stop(number)
      network.run(for: .milliseconds(200))
      network.restart(number)
      if number > 1 { network.connect(number, to: number - 1) }
      let isBack = network.run(atMost: .milliseconds(count == 2 ? 70 : 250), until: carriesFrames)
      #expect(isBack, "host \(number)")
    }
  }

  @Test(arguments: [(1, true), (4, true), (2, false)] as [(UInt8, Bool)])
  func framesPassAMomentAfterAHostHasJoined(count: UInt8, hasDiscovery: Bool) {
    var network = chain(count, hasDiscovery: hasDiscovery)
    network.run(for: .seconds(10))
    network.add(count + 1, password: "secret") { $0.hasDiscovery = hasDiscovery }
    network.connect(count + 1, to: count)
    let hasJoined = network.run(atMost: .milliseconds(count == 1 ? 70 : 250), until: carriesFrames)
    #expect(hasJoined)
  }

  @Test func peerThatStaysAwayIsSoonDialledAsSeldomAsAny() throws {
    var network = chain(2)
    network.stop(1)
    network.run(for: .seconds(120))
    #expect(70..<110 ~= (try #require(network.hosts[2]).dials.count))
    #expect(network.notes(2, "dialling failed").count < 15)
  }

  /// The bounds hold for the jitter of this seed.
  @Test(arguments: [1])
  func peerThatComesAndGoesGetsTheUsualPauses(regressionSeed: UInt64) {
    var network = chain(2, seed: regressionSeed)
    for _ in 0..<40 {
      network.restart(1)
      network.run(for: .milliseconds(200))
    }
    #expect(10..<18 ~= network.notes(2, "connection added").count)
  }

  /// Returns a bench that has redialled host 2 once, after host 2 closed a working connection.
  private func benchAwaitingARestart() throws -> MachineBench {
    var bench = MachineBench()
    bench.give(.connect([MachineNetwork.target(2)], isReplacing: false))
    let first = try #require(bench.dials.first)
    bench.answer(2, first)
    bench.beat(on: first.link)
    try bench.say(.overlayControl, [0, 1], on: first.link)
    bench.wait(.seconds(5))
    bench.give(.closed(first.link, reason: "reset"))
    bench.wait(.milliseconds(10))
    try #require(bench.dials.count == 2)
    return bench
  }

  @Test func lostSYNToARestartingPeerCostsAFractionOfASecond() throws {
    var bench = try benchAwaitingARestart()
    bench.give(.dialFailed(bench.dials[1].link, reason: "refused"))
    bench.wait(.milliseconds(125))
    try #require(bench.dials.count == 4)
    #expect(bench.closed.contains(bench.dials[2].link))
    bench.answer(2, bench.dials[3])
    bench.wait(.seconds(1))
    #expect(bench.dials.count == 4 && !bench.closed.contains(bench.dials[3].link))
  }

  @Test func silentPeerIsSoonLeftToTheTimeoutOfTheTransport() throws {
    var bench = try benchAwaitingARestart()
    bench.give(.dialFailed(bench.dials[1].link, reason: "refused"))
    bench.wait(.seconds(9))
    // After 100, 200, 400 and 800 ms.
    #expect(bench.dials.dropFirst(2).count { bench.closed.contains($0.link) } == 4)
    #expect(bench.dials.count == 7)
  }

  @Test func distantPeerHasTimeToAnswerAFastRetry() throws {
    var bench = try benchAwaitingARestart()
    bench.wait(.milliseconds(300))
    bench.give(.dialFailed(bench.dials[1].link, reason: "refused"))
    bench.wait(.milliseconds(550))
    #expect(bench.dials.count == 3 && !bench.closed.contains(bench.dials[2].link))
  }

  @Test func slowHandshakeWithARestartedPeerIsNotAbandoned() throws {
    var bench = try benchAwaitingARestart()
    bench.give(.dialFailed(bench.dials[1].link, reason: "refused"))
    bench.wait(.milliseconds(10))
    let dial = bench.dials[2]
    bench.give(.dialed(dial.link, remote: dial.address, local: MachineNetwork.address(1)))
    bench.wait(.seconds(2))
    #expect(bench.dials.count == 3 && !bench.closed.contains(dial.link))
  }

  @Test func lostPeerThatStillHasTheOldConnectionIsDialledAgain() throws {
    var bench = MachineBench()
    _ = bench.join(2)
    bench.wait(.seconds(61))
    let dial = try #require(bench.dials.first)
    bench.answer(2, dial)
    bench.give(.closed(dial.link, reason: "reset"))
    bench.wait(.seconds(3))
    #expect(bench.dials.map(\.address) == [dial.address, dial.address])
  }

  @Test(arguments: [2, 65])
  func peersThatWereForgottenBeforeTheirLinkWasHeardOfAreRecalled(seconds: Int) throws {
    func links(_ numbers: UInt8...) -> [PeerDescription.Connection] {
      numbers.map { MachineBench.connection(to: $0) }
    }
    var bench = MachineBench { $0.hasDiscovery = false }
    let first = bench.join(5)
    try bench.describe(3, version: 9, connections: links(2, 4), on: first)
    try bench.describe(4, version: 9, connections: links(3), on: first)
    bench.wait(.seconds(seconds))
    #expect(bench.forgotten.contains(MachineNetwork.name(4)))
    let two = bench.join(2)
    try bench.describe(2, connections: links(1, 3), on: two)
    #expect((bench.machine.gossip.topology.peers[MachineNetwork.name(4)] != nil) == (seconds < 60))

    let restarted = PeerDescription(
      name: MachineNetwork.name(3), nickname: "", uid: 77, version: 1, shortID: nil, connections: []
    )
    try bench.say(.gossip, "topology", TopologyUpdate(peers: [restarted]).gob, on: two)
    #expect(bench.machine.gossip.topology.peers[restarted.name] == restarted)
  }

  @Test(arguments: [nil, "secret"])
  func resetBeforeTheFlagOfEncryptionHintsAtThePassword(password: String?) {
    var bench = MachineBench(password: password)
    let link = bench.accept(from: 2)
    bench.give(.received(link, Array("weave".utf8) + [1, 2]))
    bench.give(.closed(link, reason: "reset"))
    #expect(bench.notes.last?.details["reason"]?.contains("password") == true)
  }
}
