// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import Sealing
import TestSupport
import Testing

/// Host 1 is public, and the hosts from 2 on are behind NATs and connect to host 1.
@Suite struct DirectPathTests {
  private static let judge = ListJudge(certified: [1, 2, 3])

  private func join(
    _ kinds: [SimulatedNAT.Kind] = [.masquerade, .masquerade], hasKeys: Bool = false,
    onSockets: Set<UInt8> = [], seed: UInt64 = testSeed(),
    internet change: (inout SimulatedInternet) -> Void = { _ in },
    options: (inout MeshStateMachine.Options) -> Void = { _ in }, seconds: Int = 5
  ) -> MachineNetwork {
    var (network, internet) = (MachineNetwork(seed: seed), SimulatedInternet())
    for (number, kind) in zip(UInt8(2)..., kinds) {
      internet.nats[number] = SimulatedNAT(kind, site: number)
      internet.siteOfHost[number] = number
    }
    change(&internet)
    (network.internet, network.keyDelay) = (internet, .milliseconds(5))
    for number in 1...UInt8(kinds.count + 1) {
      network.add(number, password: hasKeys ? nil : "old") {
        $0.identity = hasKeys ? Self.judge.identity(number) : nil
        $0.traversalPorts = 61_184..<62_208
        options(&$0)
      }
      if onSockets.contains(number) { network.give(.canSearchPorts(false), to: number) }
      if number > 1 { network.connect(number, to: 1) }
    }
    network.run(for: .seconds(seconds))
    return network
  }

  /// The next hops of hosts 2 and 3 towards each other; 0 for none.
  private func hops(_ network: MachineNetwork) -> [UInt8] {
    [2, 3].map { (number: UInt8) in
      let state = network.hosts[number]?.machine.forwarding.mergingDirectLinks { _ in true }
      let hop = state?.peers.first { $0.name == MachineNetwork.name(5 - number) }?.nextHop
      return UInt8(truncatingIfNeeded: hop?.bits ?? 0)
    }
  }

  @Test func aKeyAtItsUsageLimitIsRenewed() throws {
    var network = join()
    let peer = MachineNetwork.name(3)
    let key = try #require(network.read(2)?.sessionReceiveKeys.first { $0.peer == peer }).key
    #expect(network.read(3)?.directTransmitKey(to: MachineNetwork.name(2))?.isSame(as: key) == true)
    network.give(.sessionKeyUsed(peer, key), to: 2)
    expectDirect(&network, seconds: 2)
    #expect(
      network.read(3)?.directTransmitKey(to: MachineNetwork.name(2))?.isSame(as: key) == false)
  }

  private func isDirect(_ network: MachineNetwork) -> Bool { hops(network) == [3, 2] }

  private func path(_ network: MachineNetwork, from number: UInt8 = 2) -> UDPPath? {
    network.hosts[number]?.machine.paths.tables[MachineNetwork.name(5 - number)]?.prober.path
  }

  private func expectDirect(
    _ network: inout MachineNetwork, seconds: Int, at location: SourceLocation = #_sourceLocation
  ) {
    _ = network.run(atMost: .seconds(seconds)) { !isDirect($0) }
    let (found, time) = (hops(network), network.now)
    #expect(found == [3, 2], "\(time)", sourceLocation: location)
  }

  private func reportTraffic(_ network: inout MachineNetwork) {
    network.give(.traffic([MachineNetwork.name(3): .init(sent: 1 << 40, received: 0)]), to: 2)
    network.run(for: .milliseconds(10))
  }

  private func ring(_ words: String...) throws -> MeshInput {
    let all = words.map { Password(Array($0.utf8)) }
    return .passwords(try #require(PasswordRing(all.first, others: all)))
  }

  @Test(arguments: SimulatedNAT.Kind.allCases, SimulatedNAT.Kind.allCases)
  func pathIsDirectUnlessBothPortsAreRandom(one: SimulatedNAT.Kind, other: SimulatedNAT.Kind) {
    var network = join([one, other], hasKeys: one == .masquerade)
    guard one != .random || other != .random else { return #expect(hops(network) == [1, 1]) }
    expectDirect(&network, seconds: 45)
  }

  @Test(arguments: UInt8(0)...1)
  func linuxRoutersKeepTheirPorts(depth: UInt8) {
    let network = join(internet: { $0.nats[3]?.depth = depth })
    #expect(path(network)?.route.remote.port == 6783 && path(network)?.search.mtu == 1376)
    #expect(path(network, from: 3)?.route.remote.port == 6783)
  }

  @Test func hostsOnOneLANGetASessionAtTheirOwnAddresses() {
    let network = join(internet: { $0.siteOfHost[3] = 2 })
    #expect(isDirect(network) && network.isFullMesh([1, 2, 3]))
    #expect(network.read(2)?.link(to: 3, .sleeve)?.remote == MachineNetwork.address(3))
  }

  @Test func newSessionStillAcceptsTheFramesOfThePath() throws {
    var network = join(internet: { $0.siteOfHost[3] = 2 }, seconds: 0)
    _ = network.run(atMost: .seconds(5)) {
      $0.read(3)?.directLinks.values.first?.neighbour.sleeve?.remote != nil
    }
    let link = network.read(3)?.directLinks.values.first?.neighbour.sleeve
    let key = try #require(link?.security?.sealing)
    let hasGap = network.run(atMost: .seconds(1)) {
      $0.read(2)?.mergingDirectLinks { _ in true }.opens(key, from: 3, .sleeve) != true
    }
    network.run(for: .seconds(2))
    #expect(!hasGap && network.read(2)?.directLinks == [:])
  }

  /// The simulation passes TCP to a private address, but no UDP.
  @Test(arguments: [false, true])
  func sessionWithoutUDPUsesThePathAndTCPOnlyWhileThePathIsCut(hasKeys: Bool) {
    var network = join(
      hasKeys: hasKeys, options: { ($0.hasFrameStreams, $0.rekeyInterval) = (true, .seconds(20)) })
    func kinds(_ network: MachineNetwork) -> [MeshPathStatus.Kind?] {
      [2, 3].map { network.report($0).paths[MachineNetwork.name(5 - $0)]?.kind }
    }
    network.connect(2, to: 3)
    expectDirect(&network, seconds: 70)
    #expect(network.isFullMesh([1, 2, 3]) && network.notes(2, "direct path ended") == [])
    #expect(network.hosts[2]?.machine.reachabilityProblems(now: network.now) == [])
    let neighbour = network.read(2)?.mergingDirectLinks { _ in true }.neighbours.last
    #expect(neighbour?.directPath?.security?.sealing == neighbour?.sleeve?.security?.sealing)
    network.internet?.mtu = 0
    network.run(for: .seconds(20))
    #expect(kinds(network) == [.tcp, .tcp])
    network.internet?.mtu = 1500
    network.run(for: .seconds(60))
    #expect(kinds(network) == [.direct, .direct] && network.report(2).counts.terminations == 0)
  }

  @Test func nobodyIsProbedWithoutEncryptionOrDiscovery() {
    for network in [
      join(options: { $0.password = nil }), join(options: { $0.hasDiscovery = false }),
    ] {
      #expect(
        hops(network) == [1, 1] && network.hosts[2]?.machine.paths.direct.peers.isEmpty == true)
    }
  }

  @Test func peerWithoutTraversalStaysRelayed() {
    let network = join(options: { if $0.nickname == "host3" { $0.traversalPorts = nil } })
    #expect(hops(network) == [1, 1] && network.report(3).counts.overlays.badControls == 0)
  }

  @Test func neighbourThatDeclinesToRelayStillIntroduces() {
    var network = join(options: { $0.relays = false })
    expectDirect(&network, seconds: 1)
  }

  @Test(arguments: [false, true])
  func trafficGetsASearchAfterIdlePeersUsedTheBudget(isReversed: Bool) {
    var network = join(
      isReversed ? [.random, .portRestricted] : [.portRestricted, .random], internet: { $0.mtu = 0 }
    )
    let (now, hosts) = (
      network.now,
      [2, 3].compactMap { network.hosts[$0]?.machine }.map { $0.paths.ownCandidates($0.view) }
    )
    for index in 0..<40 {
      _ = network.hosts[2]?.machine.paths.direct.host.searches.admit(
        searcher: hosts[index % 2], listener: hosts[1 - index % 2], hasTraffic: false, now: now)
    }
    network.internet?.mtu = 1500
    network.run(for: .seconds(70))
    #expect(hops(network) == [1, 1])
    network.give(.traffic([MachineNetwork.name(2): .init(sent: 1 << 40, received: 0)]), to: 3)
    network.run(for: .seconds(5))
    expectDirect(&network, seconds: 1)
  }

  @Test(arguments: [[], [2], [3]] as [Set<UInt8>])
  func neitherEndPaysForASearchThatSocketsCannotSend(onSockets: Set<UInt8>) throws {
    var network = join(onSockets: onSockets, internet: { $0.mtu = 0 })
    network.run(for: .seconds(10))
    let any = PathCandidates(reflected: [MachineNetwork.address(9)], mapping: .portPreserving)
    for number: UInt8 in 2...3 {
      var searches = try #require(network.hosts[number]?.machine.paths.direct.host.searches)
      let left: Int = (0..<9).count { _ in
        searches.admit(searcher: any, listener: any, hasTraffic: false, now: network.now)
      }
      #expect(left == onSockets.count)
    }
  }

  @Test(arguments: [UInt8(2), 3], [2, 4])
  func relayedTrafficEndsTheBackoffButAFewFloodsDoNot(host: UInt8, seconds: Int) {
    var network = join([.portRestricted, .random], internet: { $0.mtu = 0 })
    network.run(for: .seconds(180))
    network.internet?.mtu = 1500
    for _ in 0..<seconds {
      network.give(.relayedTraffic(network.read(host)?.uncountedPeers ?? []), to: host)
      network.run(for: .seconds(1))
    }
    network.run(for: .seconds(5))
    #expect(isDirect(network) == (seconds == 4))
  }

  @Test func narrowPathCarriesOnlyOnceItIsMeasured() {
    var network = join(internet: { $0.mtu = 1400 })
    #expect(hops(network) == [1, 1])
    network.run(for: .seconds(30))
    #expect(isDirect(network) && path(network)?.search.mtu == 1314)
  }

  @Test func pathThatWasTooNarrowIsMeasuredAgain() {
    var network = join(internet: { $0.mtu = 1000 }, seconds: 60)
    #expect(hops(network) == [1, 1])
    network.internet?.mtu = 1500
    network.run(for: .seconds(620))
    expectDirect(&network, seconds: 1)
  }

  @Test func bothEndsLeaveACutPathAndReturn() {
    var network = join()
    reportTraffic(&network)
    network.setCut(true, 2, 3)
    network.run(for: .milliseconds(1500))
    #expect(hops(network) == [1, 1])
    network.run(for: .seconds(20))
    network.setCut(false, 2, 3)
    network.run(for: .seconds(45))
    expectDirect(&network, seconds: 40)
  }

  @Test(arguments: testSeeds(4))
  func newPublicAddressIsFollowed(seed: UInt64) {
    var network = join(hasKeys: true, seed: seed)
    let (moved, address) = (UInt8(2 + seed % 2), UnderlayAddress(bits: 0xCB00_7109))
    reportTraffic(&network)
    network.internet?.nats[moved]?.forget()
    network.internet?.nats[moved]?.address = address
    network.run(for: .seconds(2))
    #expect(network.read(1)?.link(to: moved, .sleeve)?.remote?.address == address)
    #expect(network.report(1).counts.refusals["duplicate"] == nil && !hops(network).contains(0))
    network.run(for: .seconds(10))
    #expect(path(network, from: 5 - moved)?.route.remote.address == address)
    expectDirect(&network, seconds: 40)
  }

  @Test(arguments: SimulatedNAT.Kind.allCases)
  func pathReturnsAfterANATForgets(kind: SimulatedNAT.Kind) {
    var network = join([.masquerade, kind])
    reportTraffic(&network)
    network.internet?.nats[3]?.forget()
    network.run(for: .seconds(15))
    expectDirect(&network, seconds: 40)
  }

  @Test func sessionIsRedialledWhenItsRouteGetsAnotherSource() {
    var network = join()
    let (hub, own, other) = (
      MachineNetwork.address(1), MachineNetwork.address(2), MachineNetwork.address(9)
    )
    for source in [other, own] { network.give(.sources([hub.address: source.address]), to: 2) }
    #expect(network.report(2).counts.terminations == 0)
    network.give(.sources([hub.address: other.address]), to: 2)
    network.run(for: .seconds(1))
    #expect(network.report(2).counts.terminations == 1 && network.established(2).count == 1)
  }

  @Test(arguments: [false, true])
  func pathOutlivesTheRelay(isSilent: Bool) {
    var network = join(hasKeys: isSilent, options: { $0.rekeyInterval = .seconds(10) })
    network.stop(1, isSilent: isSilent)
    expectDirect(&network, seconds: 150)
    #expect(
      network.report(2).problems.count == 1
        && network.report(2).paths.values.map(\.kind) == [.direct])
    #expect(network.read(2)?.mergingDirectLinks { _ in true }.broadcast == [MachineNetwork.name(3)])
    network.restart(1)
    for number: UInt8 in [2, 3] { network.connect(number, to: 1) }
    expectDirect(&network, seconds: 100)
    #expect(network.report(2).problems.isEmpty)
  }

  @Test func stoppedPeerIsReleasedAndFoundAfterItsRestart() {
    var network = join()
    network.stop(3)
    network.run(for: .seconds(12))
    #expect(network.read(2)?.directLinks == [:])
    for _ in 0..<2 {
      network.restart(3)
      network.connect(3, to: 1)
      network.run(for: .seconds(5))
      expectDirect(&network, seconds: 1)
    }
  }

  @Test func passwordChangeAndMigrationKeepThePath() throws {
    var network = join()
    let steps: [MeshInput?] = try [
      ring("old", "new"), ring("new", "old"), ring("new"), nil, .passwordsDropped,
    ]
    for input in steps {
      for number: UInt8 in 1...3 {
        network.give(input ?? .identity(Self.judge.identity(number)), to: number)
        expectDirect(&network, seconds: 1)
      }
      expectDirect(&network, seconds: 15)
    }
    #expect(network.protection(of: 3, at: 2) == .init(authentication: .key, frames: .encrypted))
  }

  @Test(arguments: [false, true])
  func excludedPeerLosesItsKeysAtOnce(hasKeys: Bool) throws {
    var network = join(hasKeys: hasKeys)
    network.give(hasKeys ? .identity(ListJudge(removed: [3]).identity(2)) : try ring("new"), to: 2)
    let hasLink = network.run(atMost: .seconds(5)) {
      $0.hosts[2]?.machine.forwarding.directLinks != [:]
    }
    #expect(!hasLink)
  }

  @Test func probeFromAnotherAddressDoesNotMoveThePath() {
    var network = join()
    let before = path(network)?.route.remote
    for kind: PathProbe.Kind in [.ping, .pong, .search] {
      let probe = OverlayProbe(
        overlay: .sleeve, peer: MachineNetwork.name(2), frameLength: 22,
        connectionUID: PathProbe(kind: kind, sequence: 999).bits)
      let frame = probe.heard(from: MachineNetwork.name(3), at: MachineNetwork.address(3))
      network.give(.special(frame), to: 2)
    }
    expectDirect(&network, seconds: 1)
    #expect(path(network)?.route.remote == before)
  }

  @Test func alteredAndReplayedOffersAreRefused() throws {
    let network = join()
    var sender = try #require(
      network.hosts[2]?.machine.paths.direct.peers.values.first?.sessions.current)
    var receiver = try #require(
      network.hosts[3]?.machine.paths.direct.peers.values.first?.sessions.current)
    let note: [UInt8] = sender.note([7]).data
    let results = [[], [9] + note.dropFirst(), note, note].map { receiver.openNote($0) }
    #expect(results == [nil, nil, [7], nil])
  }

  @Test func offersAreBoundedAndOmitUnusableAddresses() {
    let texts = ["[2001:db8::1]:1", "127.0.0.1:1", "169.254.0.9:1", "224.0.0.1:1", "[fe80::1]:1"]
    var offer = PathOffer(
      candidates: PathCandidates(local: texts.compactMap { UnderlaySocketAddress($0) }))
    let bytes: [UInt8] = offer.bytes
    #expect(PathOffer(bytes)?.candidates.all.map(\.description) == [texts[0]])
    #expect(bytes.indices.allSatisfy { PathOffer(Array(bytes[..<$0])) == nil })
    offer.candidates.local += offer.candidates.local
    #expect(PathOffer(offer.bytes) == nil)
  }

  /// Only host 2 has a limit, so host 3 has to be told that the path is gone.
  @Test func aSessionAtTheLimitDisplacesAPathUntilThereIsRoom() {
    var network = join(options: {
      if $0.name == MachineNetwork.name(2) { $0.connectionCountMax = 2 }
    })
    #expect(isDirect(network))
    network.add(4, password: "old")
    network.connect(2, to: 4)
    #expect(network.run(atMost: .seconds(5)) { $0.established(2).count == 2 })
    network.run(for: .milliseconds(300))
    #expect(network.hosts[2]?.machine.paths.direct.peers.isEmpty == true)
    #expect(hops(network).allSatisfy { $0 == 1 || $0 == 4 }, "\(hops(network))")
    network.give(.traffic([MachineNetwork.name(2): .init(sent: 1 << 40, received: 0)]), to: 3)
    #expect(!network.run(atMost: .seconds(5)) { $0.hosts[3]?.machine.paths.silentPeers != [] })
    network.stop(4)
    #expect(network.run(atMost: .seconds(180)) { isDirect($0) })
  }

  @Test func mappingsAreRecognised() {
    let network = join([.masquerade, .addressRestricted, .random])
    let found = (1...4).map { network.hosts[$0]?.machine.nat?.mapping }
    #expect(found == [.untranslated, .portPreserving, .endpointIndependent, .endpointDependent])
  }

  /// At this rate, 29 peers cost less than 0.4 kB/s in each direction.
  @Test(arguments: [SimulatedNAT.Kind.masquerade, .random])
  func idlePeerCostsLittle(kind: SimulatedNAT.Kind) {
    let rates: [Int] = [2, 3].map { count in
      var network = join(Array(repeating: kind, count: count), seconds: 400)
      network.internet?.sentBytes = [:]
      network.run(for: .seconds(600))
      return (network.internet?.sentBytes[2] ?? 0) / 600
    }
    #expect(rates[0] < 800 && rates[1] - rates[0] < 14, "\(rates)")
  }
}
