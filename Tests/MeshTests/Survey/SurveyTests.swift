// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import TestSupport
import Testing
import Wire

extension MachineNetwork {
  fileprivate func found(at host: UInt8 = 1, of peer: UInt8 = 2) -> LinkFindings {
    hosts[host]?.machine.findings[Self.name(peer)] ?? LinkFindings()
  }

  /// Drops what any host sends by sleeve from these ports.
  fileprivate mutating func drop(_ ports: SleeveAvoidance) {
    dropsProbe = { probe in
      probe.overlay == .sleeve
        && probe.lane.map { ports.lanePorts >> $0 & 1 != 0 } ?? ports.meshPort
    }
  }
}

@Suite struct SurveyTests {
  private static let eighth: UInt64 = 0x0808_0808_0808_0808

  private func loadedPair(isLAN: Bool = true, isLong: Bool = true) -> PathWorld {
    var world = PathWorld(publicCount: 2, isLAN: isLAN, options: { $0.workerCount = 8 })
    world.flows = [(1, 2), (2, 1)].map {
      .init(from: $0, to: $1, framesPerSecond: 200, isLong: isLong)
    }
    world.run(seconds: 2)
    #expect(world.network.found() == LinkFindings(arePortsOpen: true))
    return world
  }

  @Test(
    arguments: [(eighth, false), (eighth, true), (1 << 63, false), (0x5555_5555_5555_5555, false)],
    [false, true])
  func badPortsAreAvoidedUntilTheyRecover(bad: (lanes: UInt64, mesh: Bool), isLAN: Bool) {
    var world = loadedPair(isLAN: isLAN, isLong: isLAN)
    let ports = SleeveAvoidance(lanePorts: bad.lanes, meshPort: bad.mesh)
    world.network.drop(ports)
    #expect(world.run(seconds: 9) { $0.network.found().avoidance == ports } != nil)
    world.run(seconds: 40)
    #expect(world.network.found() == LinkFindings(arePortsOpen: true, avoidance: ports))
    #expect(world.way(from: 1, to: 2) == .init(hosts: [1, 2]))
    #expect(world.network.read(2)?.neighbours.first?.sleeve?.remote == MachineNetwork.address(1))
    let count = bad.lanes.nonzeroBitCount + (bad.mesh ? 1 : 0)
    #expect(world.network.hosts[1]?.machine.portProblem?.contains("host2 from \(count) of") == true)
    world.network.drop(SleeveAvoidance())
    world.run(seconds: 10)
    #expect(world.network.found() == LinkFindings(arePortsOpen: true))
    #expect(world.network.hosts[1]?.machine.portProblem == nil)
  }

  @Test func aFirewallForAllLanesIsNoProblemAndIsRarelyProbed() {
    var world = loadedPair(isLong: false)
    world.network.drop(SleeveAvoidance(lanePorts: .max))
    #expect(world.run(seconds: 4) { $0.network.found() == LinkFindings() } != nil)
    world.network.surveyCounts = [:]
    world.run(seconds: 100)
    #expect(world.network.surveyCounts[1] ?? 0 <= 3 * 66)
    #expect(world.network.hosts[1]?.machine.portProblem == nil)
  }

  @Test func onlyLoadCostsProbes() {
    var world = PathWorld(publicCount: 2, options: { $0.workerCount = 8 })
    world.flows = [.init(from: 1, to: 2)]
    world.run(seconds: 20)
    #expect(world.network.surveyCounts == [:])
    world.flows[0].framesPerSecond = 10_000
    world.run(seconds: 30)
    #expect((65...65 + 30 * 14).contains(world.network.surveyCounts[1] ?? 0))
    world.flows = []
    world.run(seconds: 6)
    world.network.surveyCounts = [:]
    world.run(seconds: 30)
    #expect(world.network.surveyCounts == [:])
  }

  @Test func openPortsOutlastAnIdleSpellButNotLongLightTraffic() {
    var world = loadedPair()
    world.flows = []
    world.run(seconds: 900)
    #expect(world.network.found() == LinkFindings(arePortsOpen: true))
    world.network.surveyCounts = [:]
    world.flows = [.init(from: 1, to: 2)]
    world.run(seconds: 100)
    #expect((13...21 * 13).contains(world.network.surveyCounts[1] ?? 0))
    #expect(world.network.found() == LinkFindings(arePortsOpen: true))
    world.run(seconds: 520)
    #expect(world.network.found() == LinkFindings())
  }

  @Test(arguments: [eighth, .max])
  func portsThatFailInAnIdleSpellAreLeftUnderLightTraffic(lanes: UInt64) {
    var world = loadedPair()
    world.flows = []
    world.run(seconds: 60)
    world.network.drop(SleeveAvoidance(lanePorts: lanes))
    world.flows = [.init(from: 1, to: 2)]
    let expected: LinkFindings =
      lanes == .max
      ? LinkFindings()
      : LinkFindings(arePortsOpen: true, avoidance: SleeveAvoidance(lanePorts: lanes))
    #expect(world.run(seconds: 9) { $0.network.found() == expected } != nil)
    world.run(seconds: 40)
    #expect(world.network.found() == LinkFindings())
    #expect(world.network.hosts[1]?.machine.portProblem == nil)
  }

  @Test(arguments: [0.03, 0.1, 0.3], [false, true])
  func lossAndQueuesAreNotFaults(loss: Double, hasQueue: Bool) {
    var world = loadedPair()
    world.network.lines.queues[1] =
      .init(delayMax: .milliseconds(hasQueue ? 1500 : 0), period: .seconds(7), loss: loss)
    world.run(seconds: 60)
    #expect(world.network.notes(1, "fault avoided") == [])
    #expect(world.network.notes(2, "fault avoided") == [])
  }

  /// A queue with little room takes only the beginning of each burst.
  @Test(arguments: [2, 3, 5], [false, true])
  func regularLossIsNoFault(count: Int, isTailDrop: Bool) {
    var survey = PortSurvey(isOpen: true)
    for step in 0..<400 {
      let probes = step % 4 == 0 ? survey.takeRound(budget: 128) : survey.takeTrials(budget: 128)
      for (index, probe) in probes.enumerated() where isTailDrop ? index < count : index % count > 0
      {
        survey.receive(probe, now: moment(.zero))
      }
      #expect(survey.isOpen && survey.avoidedLanes == 0 && !survey.avoidsMeshPort)
    }
  }

  /// Host 1 is a neighbour, and host 3 is on a direct path.
  @Test(arguments: [1, 3] as [UInt8])
  func brokenSegmentationIsAvoidedUntilItIsRepaired(peer: UInt8) {
    var world = PathWorld(
      publicCount: 1, nats: [.masquerade, .masquerade], options: { $0.workerCount = 1 })
    var problem: String? { world.network.hosts[2]?.machine.segmentationProblem { _ in "eth7" } }
    world.network.dropsProbe = { $0.frameLength == SegmentationPadding.batchedLength }
    world.flows = [.init(from: 2, to: peer, framesPerSecond: 200)]
    world.run(seconds: 4)
    #expect(world.network.found(at: 2, of: peer).avoidance == SleeveAvoidance(segmentation: true))
    world.run(seconds: 20)
    #expect(problem?.contains("ethtool -K eth7 tx-udp-segmentation off") == true)
    world.network.dropsProbe = { _ in false }
    world.run(seconds: 7)
    #expect(problem == nil)
  }

  @Test func aBusyHostSurveysUnencryptedLinksAndAnIdleOneStaysSilent() {
    var network = MachineNetwork(seed: testSeed())
    for number in UInt8(1)...3 { network.add(number) { $0.workerCount = 1 } }
    network.connect(1, to: 2, 3)
    network.run(for: .seconds(5))
    network.drop(SleeveAvoidance(lanePorts: Self.eighth))
    for second in UInt64(1)...7 {
      network.give(.underlayTraffic(.init(sent: second * 5000, received: 0)), to: 1)
      network.give(.underlayTraffic(.init(sent: 0, received: second * 5000)), to: 2)
      network.give(.underlayTraffic(.init(sent: 0, received: 0)), to: 3)
      network.run(for: .seconds(1))
    }
    #expect(network.found().avoidance == SleeveAvoidance(lanePorts: Self.eighth))
    #expect(network.found(of: 3) == LinkFindings() && network.surveyCounts[3] == nil)
  }

  @Test func probesWithUnknownPortsAreRejected() {
    let probe = SurveyProbe(subject: 3, suspect: 64, replyPort: 9, isEcho: true)
    #expect(SurveyProbe(bits: probe.bits(token: .max)) == probe)
    for bad in [SurveyProbe(subject: 71), SurveyProbe(subject: 0, replyPort: 65)] {
      #expect(SurveyProbe(bits: bad.bits(token: 0)) == nil)
    }
    #expect(SurveyProbe(bits: PathProbe(kind: .framesLost).bits) == nil)
  }
}
