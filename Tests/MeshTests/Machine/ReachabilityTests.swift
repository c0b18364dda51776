// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import TestSupport
import Testing

@Suite struct ReachabilityTests {
  /// Host 2 dials host 1.
  private func pair(
    isBlocked: Bool, password: String? = nil, closed: Set<OverlayKind> = []
  ) -> MachineNetwork {
    var network = MachineNetwork(seed: testSeed())
    network.blockedOverlays = closed
    for number: UInt8 in 1...2 { network.addCurrent(number, password: password) }
    network.deafHosts = isBlocked ? [1, 2] : []
    network.connect(2, to: 1)
    network.run(for: .seconds(1))
    return network
  }

  @Test(arguments: [nil, "secret"])
  func framesUseTCPWhileUDPIsBlocked(password: String?) {
    var network: MachineNetwork = pair(isBlocked: true, password: password)
    #expect(network.kind(1, 2) == .tcp && network.kind(2, 1) == .tcp)
    network.run(for: .seconds(200))
    #expect(
      network.problems(1) == [
        "host2 answers on TCP only, so traffic is slower: open UDP 6783-6784 between 10.0.0.1 and "
          + "10.0.0.2"
      ])
    network.deafHosts = []
    network.run(for: .seconds(3))
    #expect(network.kind(1, 2) == .direct && network.kind(2, 1) == .direct)
    network.run(for: .seconds(11))
    #expect(network.hosts[1]?.sessions.count == 1 && network.problems(1) == [])
    #expect(network.report(1).counts.terminations == 0)
  }

  @Test(arguments: [1, 2] as [UInt8])
  func aOneWayCutMovesBothEndsWithinThreeSeconds(deaf: UInt8) {
    var network: MachineNetwork = pair(isBlocked: false)
    network.run(for: .milliseconds(1100))
    network.deafHosts = [deaf]
    for seconds in [3, 100] {
      network.run(for: .seconds(seconds))
      #expect(network.kind(1, 2) == .tcp && network.kind(2, 1) == .tcp)
    }
    #expect(network.report(1).counts.terminations == 0)
  }

  @Test(arguments: [[], [.sleeve]] as [Set<OverlayKind>])
  func oneLostHeartbeatOpensNoStream(closed: Set<OverlayKind>) {
    var network: MachineNetwork = pair(isBlocked: false, closed: closed)
    network.deafHosts = [1, 2]
    network.run(for: .milliseconds(1100))
    network.deafHosts = []
    network.run(for: .seconds(30))
    #expect(network.hosts[2]?.dials.count == 1)
  }

  @Test func blockedUDPIsAProblemEvenIfESPPasses() {
    var network: MachineNetwork = pair(isBlocked: false, password: "secret", closed: [.sleeve])
    #expect(network.kind(1, 2) == .direct && network.problems(1) == [])
    network.run(for: .seconds(5))
    for host: UInt8 in 1...2 {
      #expect(network.problems(host).first?.contains("answers on ESP but not on UDP") == true)
    }
    network.blockedOverlays = []
    network.run(for: .seconds(3))
    #expect(network.problems(1) + network.problems(2) == [])
  }

  /// A container whose first ARP request is lost repeats it only after a second.
  @Test(arguments: [false, true])
  func aJoiningHostHasRoutesAndKeysRightAfterItsFirstLink(isBlocked: Bool) {
    var network = MachineNetwork(seed: testSeed())
    for number: UInt8 in 1...3 {
      network.add(number) {
        ($0.hasFrameStreams, $0.hasDiscovery) = (true, false)
        $0.identity = ListJudge(certified: [1, 2, 3]).identity(number)
      }
    }
    network.connect(2, to: 1)
    network.run(for: .seconds(20))
    network.deafHosts = isBlocked ? [3] : []
    network.connect(3, to: 1)
    let hasLink: Bool = network.run(atMost: .milliseconds(300)) { !$0.established(3).isEmpty }
    let began: MeshInstant = network.now
    _ = network.run(atMost: .seconds(5)) { all in
      [2, 3].allSatisfy {
        all.hosts[$0]?.machine.protection[MachineNetwork.name(5 - $0)]?.frames == .endToEnd
      }
    }
    let delay: Duration = began.duration(to: network.now)
    #expect(hasLink)
    #expect(delay < .milliseconds(90))
  }

  @Test func aDeadHostStillTimesOutAfterEightSeconds() {
    var network: MachineNetwork = pair(isBlocked: false)
    network.stop(2, isSilent: true)
    network.run(for: .seconds(8))
    #expect(network.established(1) == [])
  }

  @Test(arguments: [1, 2] as [UInt8])
  func aStreamThatIsResetAtOneEndIsReplaced(host: UInt8) throws {
    var network: MachineNetwork = pair(isBlocked: true)
    network.run(for: .seconds(100))
    let stream: SessionIdentifier? = network.hosts[host]?.sessions.keys.max {
      $0.number < $1.number
    }
    network.give(.closed(try #require(stream), reason: "reset"), to: host)
    network.run(for: .seconds(5))
    #expect(network.read(host)?.link(to: 3 - host, .sleeve)?.bridge != nil)
    #expect(network.hosts[2]?.dials.count == 3 && network.report(1).counts.terminations == 0)
  }

  @Test func anUnknownTokenIsRefused() {
    var network: MachineNetwork = pair(isBlocked: true)
    let stranger = SessionIdentifier(.max)
    network.give(
      .accepted(stranger, remote: MachineNetwork.address(2), local: MachineNetwork.address(1)),
      to: 1)
    for byte in "frames/10123456789abcdef".utf8 { network.give(.received(stranger, [byte]), to: 1) }
    #expect(network.report(1).counts.refusals == ["not_weave": 1])
  }

  @Test func anEarlierReleaseGetsNoStreamButAProblem() {
    var network = MachineNetwork(seed: testSeed())
    network.addCurrent(1)
    network.add(2)
    network.deafHosts = [1, 2]
    network.connect(2, to: 1)
    network.run(for: .seconds(10))
    #expect(network.report(2).counts.overlays.badControls == 0)
    #expect(network.problems(1).first?.contains("no traffic passes directly: open UDP") == true)
  }

  @Test func aTakenNameIsNoFaultOfThePath() {
    var network = MachineNetwork(seed: testSeed())
    network.add(1) { $0.identity = ListJudge(takenNames: [MachineNetwork.name(2)]).identity(1) }
    network.add(2) { $0.identity = ListJudge().identity(2) }
    network.connect(2, to: 1)
    network.run(for: .seconds(5))
    for host: UInt8 in [1, 2] {
      let problems = network.hosts[host]?.machine.problems(now: network.now) ?? []
      #expect(problems.count == 1 && problems.allSatisfy { $0.contains("the name is taken") })
      #expect(network.problems(host) == [])
    }
  }

  @Test func aWrongPasswordIsAProblemForAsLongAsThePeerDials() {
    var network = MachineNetwork(seed: testSeed())
    network.addCurrent(1, password: "staple")
    network.addCurrent(2, password: "stapel")
    network.connect(2, to: 1)
    for _ in 0..<200 {
      network.run(for: .seconds(10))
      #expect(network.problems(1).count == 1 && network.problems(2).count == 1)
    }
    network.stop(2)
    network.run(for: .seconds(600))
    #expect(network.problems(1) == [])
  }

  @Test(arguments: [1, 4] as [UInt8])
  func aHostDeclinesToRelayOnlyWhileAllPeersAgree(neighbourOfEarlierRelease: UInt8) {
    var network = MachineNetwork(seed: testSeed())
    for number: UInt8 in 1...4 { network.addCurrent(number, relays: number != 1) }
    for number: UInt8 in 2...3 { network.connect(number, to: 1, 4) }
    func relay() -> PeerName? {
      network.run(for: .seconds(15))
      return network.read(2)?.peers.first { $0.name == MachineNetwork.name(3) }?.nextHop
    }
    #expect(relay() == MachineNetwork.name(4))
    #expect(network.read(1)?.peers.flatMap(\.broadcast) == [])
    #expect(network.report(2).peers.map(\.connections.count) == [2, 2, 2, 2])
    #expect(network.report(2).paths[MachineNetwork.name(3)]?.roundTrip == .milliseconds(4))
    network.add(5) { $0.hasDiscovery = false }
    network.connect(5, to: neighbourOfEarlierRelease)
    #expect(relay() == MachineNetwork.name(1))
    #expect(network.problems(1).first?.contains("still relays, because host5") == true)
    network.stop(5)
    #expect(relay() == MachineNetwork.name(4))
  }
}

extension MachineNetwork {
  fileprivate mutating func addCurrent(
    _ number: UInt8, password: String? = nil, relays: Bool = true
  ) {
    add(number, password: password) {
      ($0.hasFrameStreams, $0.hasDiscovery, $0.relays) = (true, false, relays)
    }
  }

  fileprivate func kind(_ number: UInt8, _ other: UInt8) -> MeshPathStatus.Kind? {
    report(number).paths[Self.name(other)]?.kind
  }

  fileprivate func problems(_ number: UInt8) -> [String] {
    hosts[number]?.machine.reachabilityProblems(now: now) ?? []
  }
}
