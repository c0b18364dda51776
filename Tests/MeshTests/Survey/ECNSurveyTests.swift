// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import TestSupport
import Testing

extension MachineNetwork {
  fileprivate func passesECN(from host: UInt8, to peer: UInt8) -> Bool {
    hosts[host]?.machine.ecnFindings.passing.contains(Self.name(peer)) == true
  }

  fileprivate func ecnProblems(of host: UInt8) -> String {
    hosts[host]?.machine.ecnProblems.joined(separator: "\n") ?? "no such host"
  }
}

@Suite struct ECNSurveyTests {
  /// Host 2 sends to its neighbour 1, or over a direct path to host 3.
  private func world(to peer: UInt8 = 1, framesPerSecond: Int = 200) -> PathWorld {
    var world = PathWorld(
      publicCount: 1, nats: [.masquerade, .masquerade], options: { $0.workerCount = 1 })
    world.flows = [.init(from: 2, to: peer, framesPerSecond: .init(framesPerSecond))]
    return world
  }

  @Test(arguments: [1, 3] as [UInt8], [[1, 2, 3], [1], [2], [3]] as [[UInt8]])
  func aFirewallThatDropsECNBitsIsFoundUntilItIsRepaired(peer: UInt8, fields: [UInt8]) {
    var world = world(to: peer)
    #expect(world.run(seconds: 3) { $0.network.passesECN(from: 2, to: peer) } != nil)
    world.network.dropsProbe = { fields.contains($0.ecn) }
    #expect(world.run(seconds: 15) { !$0.network.passesECN(from: 2, to: peer) } != nil)
    world.run(seconds: 20)
    #expect(!world.network.passesECN(from: 2, to: peer))
    #expect(world.network.ecnProblems(of: 2).contains("no answer from host\(peer)"))
    #expect(world.way(from: 2, to: peer) == .init(hosts: [2, peer]))
    world.network.dropsProbe = { _ in false }
    world.run(seconds: 5)
    #expect(world.network.passesECN(from: 2, to: peer) && world.network.ecnProblems(of: 2) == "")
  }

  @Test func singleCallsNeverMeetSuchAFirewall() {
    var world = world(framesPerSecond: 1)
    world.network.dropsProbe = { $0.ecn != 0 }
    #expect(world.network.read(2)?.neighbours.first?.needsECNSurvey == true)
    #expect(world.run(seconds: 10) { $0.network.passesECN(from: 2, to: 1) } == nil)
    #expect(world.network.ecnProblems(of: 2).contains("no answer from host1"))
  }

  @Test(arguments: [1, 3] as [UInt8]) func falseMarksAreFoundUntilTheyEnd(peer: UInt8) {
    var world = world(to: peer)
    var marked: Set<PeerName>? { world.network.hosts[peer]?.machine.ecnFindings.falselyMarked }
    world.network.marksProbe = { host, _ in host == 2 }
    world.run(seconds: 10)
    #expect(marked == [MachineNetwork.name(2)])
    #expect(world.network.ecnProblems(of: peer).contains("CE on datagrams from host2"))
    #expect(!world.network.passesECN(from: 2, to: peer))
    world.network.marksProbe = { _, _ in false }
    world.run(seconds: 40)
    #expect(marked == [] && world.network.passesECN(from: 2, to: peer))
    #expect(world.network.ecnProblems(of: peer) == "" && world.network.ecnProblems(of: 2) == "")
  }

  @Test(arguments: [0, 0.1, 0.3]) func congestionIsNoFault(loss: Double) {
    var world = world()
    world.network.marksProbe = { _, probe in probe.ecn != 0 }
    world.network.lines.queues[2] = .init(delayMax: .zero, period: .seconds(7), loss: loss)
    #expect(world.run(seconds: 30) { $0.network.passesECN(from: 2, to: 1) } != nil)
    let fault = world.run(seconds: 60) {
      $0.network.ecnProblems(of: 1) != "" || $0.network.ecnProblems(of: 2) != ""
    }
    #expect(fault == nil)
  }

  @Test func lightTrafficCostsFewProbesAndAnIdleLinkKeepsItsResult() {
    var world = world(framesPerSecond: 1)
    world.run(seconds: 85)
    #expect(world.network.ecnSurveyCounts[2] == 4 + 2 + 2)
    world.flows = []
    world.run(seconds: 2)
    world.network.ecnSurveyCounts = [:]
    world.run(seconds: 100)
    #expect(world.network.ecnSurveyCounts == [:] && world.network.passesECN(from: 2, to: 1))
  }
}
