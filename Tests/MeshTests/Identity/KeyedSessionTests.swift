// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import Sealing
import TestSupport
import Testing

/// Sessions between hosts with keys, and the migration to keys.
@Suite struct KeyedSessionTests {
  private static let byKey = PeerProtection(authentication: .key, frames: .encrypted)
  private static let byPassword = PeerProtection(authentication: .password, frames: .encrypted)

  /// Starts hosts 1, 2, … with these identities, each of which dials host 1.
  private func network(
    _ identities: [MeshIdentity?], password: String? = nil, seed: UInt64 = testSeed()
  ) -> MachineNetwork {
    var network = MachineNetwork(seed: seed)
    for (number, identity) in zip(UInt8(1)..., identities) {
      network.add(number, password: password) { $0.identity = identity }
      if number > 1 { network.connect(number, to: 1) }
    }
    network.run(for: .seconds(8))
    return network
  }

  @Test func removedHostLosesItsSessionsAndLearnsWhy() {
    var network = network([1, 2, 3].map(ListJudge().identity))
    #expect(network.isFullMesh([1, 2, 3]))
    #expect(network.protection(of: 3, at: 1) == Self.byKey)
    network.give(.identity(ListJudge(removed: [3]).identity(1)), to: 1)
    // Host 2 has not heard of the removal, and would relay.
    for _ in 0..<20 {
      #expect(network.read(1)?.neighbours.map(\.name) == [MachineNetwork.name(2)])
      #expect(network.read(1)?.peers.map(\.name) == [MachineNetwork.name(2)])
      network.run(for: .seconds(1))
    }
    #expect(Set(network.refusals(of: 3)) == [ListJudge.removal])
  }

  @Test(arguments: [UInt8(1), 2])
  func refusalReachesEitherEnd(refused: UInt8) {
    let network = network([1, 2].map(ListJudge(removed: [refused]).identity))
    #expect(network.refusals(of: refused).first == ListJudge.removal)
    #expect(network.refusals(of: 3 - refused).isEmpty)
    #expect(network.report(2).connections.first?.problem.hasSuffix("was removed") == true)
    #expect(network.report(1).counts.gossipSent + network.report(2).counts.gossipSent == 0)
  }

  /// A token can hold a private address that the joining host has on its own LAN.
  @Test func hostThatRefusesItselfIsNotRefusedByAPeer() {
    var network = network([ListJudge(removed: [1]).identity(1)])
    network.connect(1, to: 1)
    network.run(for: .seconds(100))
    #expect(network.refusals(of: 1).isEmpty && network.hosts[1]?.dials.count == 1)
  }

  /// Host 3 is of a release that cannot repeat the handshake.
  @Test(arguments: testSeeds(3))
  func handshakesAreRepeatedWithoutLoss(seed: UInt64) {
    let all: [UInt8] = [1, 2, 3]
    var network = MachineNetwork(seed: seed)
    for number in all {
      network.add(number) {
        $0.identity = ListJudge().identity(number)
        ($0.rekeyInterval, $0.renewsSessions) = (.seconds(2), number != 3)
      }
      if number > 1 { network.connect(number, to: 1) }
    }
    network.run(for: .seconds(8))
    network.keyDelay = .milliseconds(20 + 20 * ((seed + 2) % 3))
    let terminations = all.map { network.report($0).counts.terminations }
    func secret(of peer: UInt8) -> SessionKey? {
      let machine = network.hosts[1]?.machine
      return machine?.sessions.sessionOfPeer[MachineNetwork.name(peer)].flatMap {
        machine?.sessions.connections[$0]?.codec.sessionKey
      }
    }
    let secrets = [secret(of: 2), secret(of: 3)]
    var traffic = SealedTraffic(seed: seed)
    traffic.run(&network, for: .seconds(60), among: all)
    #expect(all.map { network.report($0).counts.terminations } == terminations)
    #expect(all.map { network.report($0).counts.renewals >= 30 } == [true, true, false])
    #expect(secret(of: 2) != secrets[0] && secret(of: 3) == secrets[1])
    #expect(network.unopenedCount == 0)
  }

  @Test func aHandshakeLastsAnHourAtMost() {
    var network = MachineNetwork(seed: testSeed())
    for number: UInt8 in [1, 2] {
      network.add(number) {
        ($0.identity, $0.rekeyInterval) = (ListJudge().identity(number), .seconds(86_400))
      }
    }
    network.connect(2, to: 1)
    network.run(for: .seconds(3610))
    #expect(network.report(1).counts.renewals == 1 && network.report(1).counts.terminations == 0)
  }

  @Test func hostWithoutAKeyIsToldToJoin() {
    let network = network([ListJudge().identity(1), nil])
    #expect(network.established(1).isEmpty)
    #expect(network.report(2).connections.first?.problem.contains("weft join") == true)
  }

  @Test(arguments: testSeeds(3))
  func passwordClusterMigratesWithoutLoss(seed: UInt64) {
    let all: [UInt8] = [1, 2, 3, 4]
    var network = network(all.map { _ in nil }, password: "old", seed: seed)
    network.keyDelay = .milliseconds(20)
    var (traffic, random) = (SealedTraffic(seed: seed), SeededGenerator(seed: seed))
    let terminations = all.map { network.report($0).counts.terminations }
    let key = network.read(1)?.link(to: 2, .sleeve)?.security?.sealing
    var judge = ListJudge()
    for number in all.shuffled(using: &random) {
      #expect(network.protection(of: number, at: number % 4 + 1) == Self.byPassword)
      judge.certified.append(number)
      for member in judge.certified { network.give(.identity(judge.identity(member)), to: member) }
      traffic.run(&network, for: .milliseconds(500), among: all)
    }
    for number in all { network.give(.passwordsDropped, to: number) }
    traffic.run(&network, for: .seconds(15), among: all, every: .milliseconds(250))
    #expect(all.map { network.report($0).counts.terminations } == terminations)
    #expect(all.allSatisfy { network.protection(of: $0, at: $0 % 4 + 1) == Self.byKey })
    #expect(network.read(1)?.link(to: 2, .sleeve)?.security?.sealing != key)
  }

  @Test func passwordPeerStaysUntilThePasswordIsDropped() {
    var network = network([ListJudge().identity(1), nil], password: "old")
    network.run(for: .seconds(30))
    #expect(network.protection(of: 2, at: 1) == Self.byPassword)
    network.give(.passwordsDropped, to: 2)
    #expect(network.report(2).isEncrypted)
    network.give(.passwordsDropped, to: 1)
    network.run(for: .seconds(10))
    #expect(network.established(1).isEmpty)
  }

  @Test func refusedUpgradeKeepsThePasswordSession() {
    var network = network([ListJudge().identity(1), nil], password: "old")
    var identity = ListJudge().identity(2)
    identity.credential = []
    network.give(.identity(identity), to: 2)
    network.run(for: .seconds(15))
    #expect(network.refusals(of: 2).map(\.code) == [1])
    #expect(network.protection(of: 2, at: 1) == Self.byPassword)
    network.give(.identity(ListJudge().identity(2)), to: 2)
    network.run(for: .seconds(1))
    #expect(network.protection(of: 2, at: 1) == Self.byKey)
    #expect(network.report(1).counts.terminations == 0)
  }

  @Test func certifiedNameIsNotAdmittedByPassword() {
    var network = network([ListJudge().identity(1), nil], password: "old")
    network.give(.identity(ListJudge(certified: [2]).identity(1)), to: 1)
    network.run(for: .seconds(30))
    #expect(network.established(1).isEmpty && network.report(1).counts.terminations == 1)
    #expect(network.report(1).counts.refusals["credential", default: 0] > 0)
  }

  @Test func openClusterMigratesHostByHost() {
    var network = network([nil, nil, nil])
    for number: UInt8 in [1, 2] {
      var identity = ListJudge().identity(number)
      identity.acceptsOpenPeers = true
      network.give(.identity(identity), to: number)
      network.run(for: .seconds(8))
      #expect(network.isFullMesh([1, 2, 3]))
    }
    #expect(network.protection(of: 2, at: 1) == Self.byKey)
    #expect(network.protection(of: 3, at: 1)?.frames == .clear)
    network.give(.identity(ListJudge().identity(1)), to: 1)
    network.run(for: .seconds(8))
    #expect(network.established(1) == [MachineNetwork.name(2)])
  }

  @Test func loweredVersionIsDetected() {
    var bench = MachineBench(password: "old") { $0.identity = ListJudge().identity(1) }
    let (released, lowered) = (bench.join(2), bench.join(3) { $0.highestVersion = 3 })
    #expect(!bench.closed.contains(released) && bench.closed.contains(lowered))
    #expect(bench.refusals == ["credential": 1])
  }

  @Test(arguments: [UInt8(2), 3])
  func peerMustUseItsCertifiedName(claimed: UInt8) throws {
    var options = MeshStateMachine.Options(name: MachineNetwork.name(1), uid: 1, nickname: "")
    options.identity = ListJudge().identity(1)
    var random = SeededGenerator(seed: testSeed())
    var peer = SessionCodec.Options(
      isOutbound: true, password: nil, keyPair: .init(random: &random))
    (peer.identity, peer.name) = (ListJudge().identity(2), MachineNetwork.name(2))
    let features = HandshakeFeatures(
      name: MachineNetwork.name(claimed), nickname: "", uid: 2, connectionID: 2, shortID: nil,
      isTrusting: false, overlays: ["sleeve"], extensions: [])
    var codec = SessionCodec(peer, features: features.map)
    var machine = MeshStateMachine(options, random: random)
    let session = SessionIdentifier(1 << 63)
    var inputs: [MeshInput] = [
      .accepted(session, remote: MachineNetwork.address(2), local: MachineNetwork.address(1)),
      .received(session, codec.start()),
    ]
    while !inputs.isEmpty {
      for case .send(_, let bytes) in machine.handle(inputs.removeFirst(), now: machine.context.now)
      {
        inputs.append(.received(session, try codec.receive(bytes).reply))
      }
    }
    #expect(machine.forwarding.neighbours.count == (claimed == 2 ? 1 : 0))
  }
}
