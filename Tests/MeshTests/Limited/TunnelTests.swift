// SPDX-License-Identifier: Apache-2.0

import Inet
import TestSupport
import Testing

@testable import Mesh

/// The tunnel between the members 1 and 3, through the limited host 2.
@Suite struct TunnelTests {
  private static let judge = ListJudge(certified: [1, 2, 3], limitedHosts: [route.relay])
  private static let route = TunnelMachine.Route(
    relay: MachineNetwork.name(2), peer: MachineNetwork.name(3))

  private var network = MachineNetwork(seed: testSeed())

  init() {
    for number: UInt8 in 1...3 {
      network.add(number) {
        $0.identity = Self.judge.identity(number)
        $0.identity?.isLimited = number == 2
        ($0.hasDiscovery, $0.rekeyInterval) = (false, .seconds(120))
      }
    }
    for number: UInt8 in [1, 3] { network.connect(number, to: 2) }
    network.run(for: .seconds(5))
  }

  /// The ID of the tunnel, if both ends have the same.
  private var tunnel: UInt64? {
    let ids = [1, 3].map { network.hosts[$0]?.machine.tunnels.tunnels.values.first?.identifier }
    return ids[0] == ids[1] ? ids[0] : nil
  }

  @Test mutating func keysAreRenewedWithoutLosingThePeer() {
    var used: Set<UInt64?> = []
    for _ in 0..<3 {
      used.insert(tunnel)
      network.run(for: .seconds(130))
    }
    #expect(used.count == 3 && !used.contains(nil))
    for number: UInt8 in [1, 3] {
      #expect(
        network.hosts[number]?.forgotten == [] && network.notes(number, "tunnel ended").isEmpty)
    }
  }

  @Test(arguments: [false, true])
  mutating func aDroppedOrAlteredRecordLeadsToANewTunnel(isAltered: Bool) throws {
    let former: UInt64 = try #require(tunnel)
    var machine: MeshStateMachine = try #require(network.hosts[1]?.machine)
    machine.tunnels.tunnels[Self.route]?.stream.send(.heartbeat, [])
    let records = machine.tunnels.tunnels[Self.route]?.stream.takeRecords(now: network.now) ?? []
    if isAltered {
      machine.tunnels.send(
        .note, former, records.map { $0 + [0] }, on: Self.route, &machine.context)
    }
    machine.tunnels.scheduleMaintenance(at: network.now)
    network.hosts[1]?.machine = machine
    network.run(for: .seconds(isAltered ? 3 : 18))
    #expect(tunnel != nil && tunnel != former)
  }

  @Test mutating func aSessionReplacesTheTunnelUntilItEnds() {
    network.connect(1, to: 3)
    network.run(for: .seconds(5))
    #expect(network.isFullMesh([1, 2, 3]) && tunnel == nil)
    network.setCut(true, 1, 3)
    network.run(for: .seconds(90))
    #expect(tunnel != nil)
  }

  @Test mutating func aRemovedMemberLosesItsTunnel() throws {
    try #require(tunnel != nil)
    var judge: ListJudge = Self.judge
    judge.removed = [3]
    network.give(.identity(judge.identity(1)), to: 1)
    network.run(for: .seconds(10))
    #expect(network.hosts[1]?.machine.gossip.neighbours[Self.route.peer] == nil && tunnel == nil)
  }

  @Test mutating func theRelayCannotEndATunnelAtItselfToPassTheGate() throws {
    var member: MeshStateMachine = try #require(network.hosts[1]?.machine)
    var relay: MeshStateMachine = try #require(network.hosts[2]?.machine)
    let outward = TunnelMachine.Route(relay: MachineNetwork.name(1), peer: MachineNetwork.name(1))
    let inward = TunnelMachine.Route(relay: Self.route.relay, peer: Self.route.relay)
    func carry(
      _ from: inout MeshStateMachine, _ to: inout MeshStateMachine, on route: TunnelMachine.Route
    ) throws {
      for message in from.context.messages.takeAll() {
        let envelope = try GossipEnvelope(gob: message.payload, isUnicast: true)
        to.tunnels.receive(envelope.payload, on: route, to.view, &to.context)
      }
    }
    relay.tunnels.setSession(SessionIdentifier(99), with: outward.relay, &relay.context)
    relay.tunnels.beginHandshake(on: outward, relay.view, &relay.context)
    for _ in 0..<3 {
      try carry(&relay, &member, on: inward)
      try carry(&member, &relay, on: outward)
    }
    #expect(member.tunnels.tunnels[inward] == nil && member.context.counts.refusedMessages == 1)
  }
}
