// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import Sealing
import TestSupport
import Testing

/// End-to-end sessions between hosts 1 and 3, which only host 2 connects.
@Suite struct RelayedSessionTests {
  private static let judge = ListJudge(certified: [1, 3])

  private func chain(password: String? = nil, rekey: Duration = .seconds(3600)) -> MachineNetwork {
    var network = MachineNetwork(seed: testSeed())
    network.keyDelay = .milliseconds(20)
    for number: UInt8 in 1...3 {
      network.add(number, password: password) {
        $0.identity = password == nil ? Self.judge.identity(number) : nil
        ($0.hasDiscovery, $0.rekeyInterval) = (false, rekey)
      }
    }
    for number: UInt8 in [1, 3] { network.connect(number, to: 2) }
    network.run(for: .seconds(2))
    return network
  }

  private func keys(_ network: MachineNetwork, at number: UInt8) -> MeshForwardingState.EndToEnd? {
    network.read(number)?.endToEnd[MachineNetwork.name(4 - number)]
  }

  /// Whether each end's data plane accepts what the other end's data plane sends.
  private func isPassing(_ network: MachineNetwork) -> Bool {
    [1, 3].allSatisfy { (number: UInt8) in
      let (sender, receiver) = (keys(network, at: number), keys(network, at: 4 - number))
      guard let key = sender?.sealing else {
        return sender?.isRequired != true && receiver?.isRequired != true
      }
      return receiver?.openings.contains { $0.isSame(as: key) } == true
    }
  }

  @Test func keysAreRenewedWithoutAGap() {
    var network = chain(rekey: .seconds(1))
    var used: Set<FrameKey?> = []
    let hasGap = network.run(atMost: .seconds(10)) {
      used.insert(keys($0, at: 1)?.sealing)
      return !isPassing($0) || keys($0, at: 1)?.openings.count ?? 0 > 2
    }
    #expect(!hasGap && used.count >= 8 && !used.contains(nil))
    #expect(network.protection(of: 3, at: 1)?.frames == .endToEnd)
    #expect(network.read(2)?.endToEnd.values.flatMap(\.openings) == [])
    #expect(keys(network, at: 1)?.remoteFrameLengthMax == 1390)
  }

  @Test func aKeyAtItsUsageLimitIsRenewedOnceAndWithoutAGap() throws {
    var network = chain()
    let (peer, key) = try #require(network.read(1)?.sessionReceiveKeys.first)
    var used: Set<FrameKey?> = []
    for _ in 0..<3 {
      network.give(.sessionKeyUsed(peer, key), to: 1)
      let hasGap = network.run(atMost: .seconds(1)) {
        used.insert(keys($0, at: 3)?.sealing)
        return !isPassing($0)
      }
      #expect(!hasGap)
    }
    #expect(used.count == 2 && keys(network, at: 3)?.sealing?.isSame(as: key) == false)
  }

  @Test func migrationThroughAKeylessRelayHasNoGap() {
    var network = chain(password: "old")
    #expect(network.protection(of: 3, at: 1)?.frames == .hopByHop)
    let steps: [(host: UInt8, certified: [UInt8], seconds: Int)] = [
      (1, [1], 15), (3, [3], 1), (1, [1, 3], 1), (3, [1, 3], 15),
    ]
    for (host, certified, seconds) in steps {
      network.give(.identity(ListJudge(certified: certified).identity(host)), to: host)
      let hasGap = network.run(atMost: .seconds(seconds)) { !isPassing($0) }
      #expect(!hasGap, "host \(host) with \(certified)")
    }
    #expect(keys(network, at: 1)?.isRequired == true && keys(network, at: 3)?.isRequired == true)
  }

  @Test(arguments: [UInt8(1), 2, 3])
  func sessionReturnsAfterARestart(of number: UInt8) {
    var network = chain()
    network.restart(number)
    if number != 2 { network.connect(number, to: 2) }
    network.run(for: .seconds(3))
    #expect(isPassing(network) && keys(network, at: 1)?.sealing != nil)
  }

  /// The relay drops a third of the messages for a while, as gossip may.
  @Test(arguments: testSeeds(3))
  func sessionRecoversFromLostMessages(seed: UInt64) throws {
    var (network, random) = (chain(rekey: .seconds(1)), SeededGenerator(seed: seed))
    let routes = try #require(network.hosts[2]?.machine.gossip.neighbours)
    for _ in 0..<6000 {
      network.hosts[2]?.machine.gossip.neighbours = random.number(below: 3) == 0 ? [:] : routes
      network.run(for: .milliseconds(1))
    }
    network.hosts[2]?.machine.gossip.neighbours = routes
    #expect(!network.notes(2, "no route for a gossip message").isEmpty, "\(random)")
    network.run(for: .seconds(12))
    let key = keys(network, at: 1)?.sealing
    let hasGap = network.run(atMost: .seconds(3)) { !isPassing($0) }
    #expect(!hasGap && keys(network, at: 1)?.sealing != key, "\(random)")
  }

  @Test func sessionThatIsNotRenewedExpires() {
    var network = chain(rekey: .seconds(20))
    network.give(.identity(ListJudge(removed: [1]).identity(3)), to: 3)
    network.run(for: .seconds(50))
    #expect(network.protection(of: 3, at: 1)?.frames == .endToEnd)
    network.run(for: .seconds(15))
    #expect(network.protection(of: 3, at: 1)?.frames == .blocked)
  }

  @Test func removalDropsTheKeys() {
    var network = chain()
    network.give(.identity(ListJudge(removed: [3]).identity(1)), to: 1)
    network.run(for: .milliseconds(30))
    #expect(keys(network, at: 1) == nil && network.hosts[1]?.machine.relayed.peers.isEmpty == true)
  }

  @Test func keysAreReleasedOnceThePathIsDirect() {
    var network = chain()
    network.connect(1, to: 3)
    network.run(for: .seconds(15))
    #expect(keys(network, at: 1)?.openings == [] && keys(network, at: 1)?.isRequired == true)
  }

  /// Host 2 answers in the place of host 3, with a valid certificate of either name.
  @Test(arguments: [UInt8(2), 3])
  func onlyTheNamedPeerGetsASession(name: UInt8) throws {
    let network = chain()
    var machine = try #require(network.hosts[1]?.machine)
    let (own, far) = (MachineNetwork.name(1), MachineNetwork.name(3))
    let key = KeyPair(privateKey: [UInt8](repeating: 9, count: 32))
    var ends = [1, name].map {
      PeerHandshake(
        Self.judge.identity($0), name: MachineNetwork.name($0), isInitiator: $0 == 1,
        ephemeralKey: key, prologue: [], attachment: [99])
    }
    var messages = ends[0].start()
    for turn in [1, 0, 1] {
      messages = try messages.flatMap { try ends[turn].receive($0, judge: Self.judge).replies }
    }
    machine.relayed.peers[far]?.attempt = .init(
      identifier: 5, isInitiator: true, attachment: [99], handshake: ends[0])
    let forgedStatus = [UInt8](repeating: 1, count: 43)
    for (kind, data) in [(RelayedMessage.Kind.proceed, messages[0]), (.status, forgedStatus)] {
      let payload = RelayedMessage(kind: kind, identifier: 5, data: data).payload
      machine.relayed.receive(
        GossipMessage(payload, on: .relayed, by: .unicast, source: far, neighbour: own),
        machine.view, &machine.context)
    }
    #expect(machine.relayed.peers[far]?.openings.contains { $0.identifier == 99 } == (name == 3))
    #expect(machine.relayed.peers[far]?.current?.sealing == keys(network, at: 1)?.sealing)
  }
}
