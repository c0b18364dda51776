// SPDX-License-Identifier: Apache-2.0

import CAllocationCounter
import Dataplane
import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import Sealing
import SimulatedPorts
import TestSupport
import Testing

/// Neighbour 2 is a limited host, with member 3 behind it. Neighbour 1 is a member.
///
/// Port 0 is weft0, port 1 a container in the granted network, and port 2 one in another.
@Suite struct GrantTests {
  private static let (own, web, other) = ("10.40.0.225", "10.40.0.2", "10.41.0.2")
  private static let (gateway, imported, visitor) = ("10.40.0.1", "10.40.0.9", "203.0.113.7")
  private static let ownMAC = MACAddress(bits: 0x0A_1234_000001)

  private let bench: SecureBench
  private var envelopeKey: UInt16 = 0
  private var bridge: MemorySwitch { bench.bridge }

  init() throws {
    let way: NeighbourWay = .sealedSleeve(.chacha20poly1305)
    bench = try SecureBench(ways: [1: way, 2: way])
    let (mesh, limited) = (bench.mesh, try #require(bench.mesh.peers[2]))
    var reception = LinkReceiveState(isReceiving: true, opening: mesh.opening[2])
    reception.isLimited = true
    bridge.model.setLink(
      try #require(mesh.links[2]), shortID: nil, path: try bridge.path(to: 2, bench.security, mesh),
      receives: reception)
    // One key serves both directions, so that the switch opens its own envelopes.
    let base = try #require(SessionKey(bytes: MemorySwitch.keyBytes(3)))
    let keys: [UInt16] = [true, false].compactMap {
      bridge.keys.add(
        FrameKey(
          .chacha20poly1305, layout: .sleeve, isEncrypting: $0, identifier: 1, from: base,
          nonce: [1], info: []))
    }
    envelopeKey = keys[0]
    let states: [EndToEndState] = [
      EndToEndState(rules: .verifies),
      EndToEndState(rules: [.verifies, .isOutsideTrees, .isLimited]),
      EndToEndState(
        rules: [.verifies, .isOutsideTrees, .encrypts], sealing: keys[0], openings: [keys[1]]),
    ]
    for (number, index) in mesh.peers { bridge.model.setEndToEnd(states[number - 1], of: index) }
    bridge.model.setMeshFlood([try #require(mesh.peers[1])])
    bridge.model.learn(
      MACLearnEvent(mac: Self.ownMAC.bits, location: behind(peer: limited)), nowSeconds: 0)
    var grant = GrantRules(peer: MemorySwitch.peerName(2), macPrefix: 0x0A_1234)
    grant.networks = [
      .init(subnet: read("10.40.0.0/24"), block: read("10.40.0.224/28"), ports: [port(1)])
    ]
    grant.published = [.init(address: read(Self.web), transport: 6, ports: 80...81)]
    (grant.imports, grant.clusterSubnets) = ([read(Self.imported)], [read("10.32.0.0/12")])
    grant.macs = Set([2, 11, 50, 52, 54].map(stationMAC))
    var rules = IsolationRules()
    (rules.gateway, rules.prefix) = (port(0), testPrefix)
    bridge.model.setIsolation(rules, grants: [grant])
    for number in 0..<3 { bridge.learn(number, at: behind(port: number)) }
  }

  /// Drops one frame that arrives alone, and two that arrive coalesced.
  static func provoked() throws -> MemorySwitch {
    let tests = try GrantTests()
    _ = try tests.ports(tests.inward(to: other, at: 2).echoRequest())
    return tests.bridge
  }

  private func inward(
    from source: String = own, to address: String = web, at station: Int = 1
  ) -> FrameBuilder {
    FrameBuilder(
      sourceMAC: Self.ownMAC, destinationMAC: stationMAC(station), source: read(source),
      destination: read(address))
  }

  private func outward(from source: String = web, to address: String = own) -> FrameBuilder {
    FrameBuilder(
      sourceMAC: stationMAC(1), destinationMAC: Self.ownMAC, source: read(source),
      destination: read(address))
  }

  private func datagram(_ record: [UInt8]) throws -> [UInt8] {
    try sealed(
      sleeveDatagram(from: MemorySwitch.peerName(2), [zeroFrame(24), record]),
      by: bench.mesh.others, key: #require(bench.mesh.othersSealing[2]))
  }

  /// Returns the ports that a frame on the limited host's link reaches. The underlay is port 9.
  private func ports(_ frame: [UInt8], from source: Int = 2, to peer: Int = 0) throws -> [UInt16] {
    let record: [UInt8] = sleeveRecord(from: source, to: peer, frame)
    let outer: [UInt8] = sleeveOuter(fromPeer: 2, try datagram(record))
    let reached = try bridge.pass(outer, into: MemorySwitch.underlay).keys.map(\.number).sorted()
    if source == 2 || reached.isEmpty {
      #expect(try ports(coalescing: [record, record]) == reached)
    }
    try bench.check()
    return reached
  }

  /// The same for datagrams that the kernel has coalesced.
  private func ports(coalescing records: [[UInt8]]) throws -> [UInt16] {
    let datagrams: [[UInt8]] = try records.map(datagram)
    var header = OffloadHeader()
    (header.kind, header.size, header.offset) = (5, UInt16(datagrams[0].count), 6)
    let outer: [UInt8] = sleeveOuter(fromPeer: 2, Array(datagrams.joined()))
    return bridge.pass(outer, header, into: MemorySwitch.underlay).keys.map(\.number).sorted()
  }

  /// Returns what a frame of port 1 puts on the limited host's link, for one peer.
  private func sent(_ frame: [UInt8], to peer: Int = 2) throws -> [[UInt8]] {
    try bench.deliveries(bench.pass([frame], into: port(1)))[2, default: []]
      .filter { $0.destination == peer }.map(\.frame)
  }

  private func tcp(
    _ ends: FrameBuilder, _ port: UInt16, _ isIPv6: Bool, flags: UInt8 = 2
  ) -> [UInt8] {
    let frame: [UInt8] = ends.tcp(sourcePort: port, destinationPort: port, flags: flags)
    return isIPv6 ? inIPv6(frame) : frame
  }

  @Test(arguments: [false, true]) func itReachesOnlyItsNetworkFromItsBlock(isIPv6: Bool) throws {
    var forged: [FrameBuilder] = [
      inward(from: "10.40.0.223"), inward(from: "10.40.0.240"), inward(from: Self.other),
      inward(to: Self.other), inward(to: Self.other, at: 2), inward(at: 2), inward(at: 11),
      inward(at: 77), inward(), inward(),
    ]
    forged[8].sourceMAC = stationMAC(11)
    forged[9].destinationMAC = MACAddress(bits: 0xFFFF_FFFF_FFFF)
    for ends in forged { #expect(try ports(tcp(ends, 80, isIPv6)) == [], "\(ends)") }
    #expect(bridge.takeLearnEvents().isEmpty)
    #expect(try ports(tcp(inward(), 22, isIPv6)) == [1])
    bridge.model.setIsolation(IsolationRules())
    bridge.publish()
    #expect(try ports(tcp(inward(), 22, isIPv6)) == [] && sent(tcp(outward(), 22, isIPv6)) == [])
  }

  @Test func aClaimCoversOnlyMACAddressesThatNoOtherStationHas() throws {
    let accepted: [Int] = try (1...55).filter {
      var ends: FrameBuilder = inward()
      ends.sourceMAC = stationMAC($0)
      return try !ports(ends.echoRequest()).isEmpty
    }
    #expect(accepted == [50, 52, 54])
  }

  /// The budget refills by the CPU's clock, so only its lower bound is exact.
  @Test func solicitationsFromLinkLocalAddressesAreLimited() throws {
    let usual: [UInt8] = inward().neighbour(135, of: read(Self.web))
    let record: [UInt8] = sleeveRecord(from: 2, to: 0, inward().fromLinkLocal(usual))
    for _ in 0..<20 { _ = try ports(coalescing: Array(repeating: record, count: 50)) }
    #expect(try 1...936 ~= bridge.account.dropped(.floodLimited))
    #expect(try ports(usual) == [1])
  }

  @Test func tagsOptionsRedirectsAndRouterAdvertisementsAreRefused() throws {
    var routed: FrameBuilder = inward()
    routed.options = [131, 7, 4, 10, 41, 0, 2, 0]
    let frames: [[UInt8]] = [
      routed.echoRequest(), inward().icmpv6(type: 134, zeroFrame(12)),
      inward().icmpv6(type: 137, zeroFrame(36)),
      inward().ethernet(type: 0x8100, payload: [0, 0] + inward().echoRequest()[12...]),
      inward().ipv4(
        protocolNumber: 1, payload: [5, 1] + zeroFrame(6) + tcp(outward(), 22, false)[14...]),
      inIPv6(inward().echoRequest(), behind: [(43, [2, 4, 1] + zeroFrame(20))]),
    ]
    for frame in frames { #expect(try ports(frame) == [], "\(frame)") }
  }

  @Test func addressResolutionStaysInItsNetworkAndClaimsOnlyItsBlock() throws {
    #expect(try ports(inward().arpRequest()) == [0, 1])
    #expect(try ports(inward(from: "0.0.0.0", to: Self.own).arpRequest()) == [0, 1])
    #expect(try ports(inward().neighbour(135, of: read(Self.web))) == [1])
    #expect(try ports(inward().neighbour(136, of: read(Self.own))) == [1])
    var otherSender: [UInt8] = inward().arpRequest()
    otherSender[22] = 2
    let forged: [[UInt8]] = [
      otherSender, inward(from: Self.gateway).arpRequest(), inward(from: "0.0.0.0").arpRequest(),
      inward(to: Self.other).arpRequest(), inward().neighbour(136, of: read(Self.gateway)),
      inward().neighbour(136, of: read(Self.own), at: stationMAC(2)),
      inward(from: Self.gateway).neighbour(135, of: read(Self.web)),
      inward(to: Self.other).neighbour(135, of: read(Self.other)),
    ]
    for frame in forged { #expect(try ports(frame) == [], "\(frame)") }
  }

  @Test(arguments: [false, true]) func anErrorMustQuoteAPacketForTheHost(isIPv6: Bool) throws {
    func passes(
      _ quoted: FrameBuilder, _ port: UInt16, from sender: String = Self.own
    ) throws -> Bool {
      let (ends, body) = (inward(from: sender), zeroFrame(4) + tcp(quoted, port, isIPv6)[14...])
      let error: [UInt8] =
        isIPv6
        ? ends.icmpv6(type: 2, body) : ends.ipv4(protocolNumber: 1, payload: [3, 4, 0, 0] + body)
      return try !ports(error).isEmpty
    }
    #expect(try passes(outward(), 22) && passes(outward(to: Self.visitor), 80, from: "192.0.2.1"))
    #expect(try !passes(outward(to: "10.40.0.3"), 80) && !passes(outward(to: Self.visitor), 22))
    #expect(try !passes(outward(from: "10.40.0.3"), 22) && !passes(outward(), 22, from: Self.other))
  }

  @Test(arguments: [false, true]) func weft0GetsOnlyAnswersAndImports(isIPv6: Bool) throws {
    let host: FrameBuilder = inward(to: Self.gateway, at: 0)
    #expect(try ports(tcp(host, 40_000, isIPv6, flags: 0x12)) == [0])
    #expect(try ports(tcp(inward(to: Self.imported, at: 0), 445, isIPv6)) == [0])
    let forged: [[UInt8]] = [
      tcp(host, 22, false), tcp(host, 22, false, flags: 0x10), tcp(host, 40_000, false),
      host.udp(sourcePort: 53, destinationPort: 40_000), host.echoRequest(),
      tcp(inward(to: "192.168.1.2", at: 0), 40_000, false, flags: 0x10),
      tcp(inward(from: Self.visitor, to: Self.imported, at: 0), 80, false),
    ]
    for frame in forged { #expect(try ports(isIPv6 ? inIPv6(frame) : frame) == [], "\(frame)") }
  }

  @Test(arguments: [false, true]) func visitorsUseOnlyPublishedPorts(isIPv6: Bool) throws {
    for port: UInt16 in 79...82 {
      let count: Int = 80...81 ~= port ? 1 : 0
      #expect(try ports(tcp(inward(from: Self.visitor), port, isIPv6)).count == count)
      #expect(try sent(tcp(outward(to: Self.visitor), port, isIPv6)).count == count)
    }
    #expect(try ports(inward(from: Self.visitor).udp(sourcePort: 1, destinationPort: 80)) == [])
  }

  @Test func itReceivesOnlyWhatConcernsItsBlock() throws {
    for frame in [outward().echoRequest(), outward().arpRequest()] {
      #expect(try sent(frame) == [frame])
    }
    for ends in [outward(from: Self.other), outward(to: "10.40.0.3")] {
      #expect(try sent(ends.echoRequest()) == [] && sent(ends.arpRequest()) == [])
    }
  }

  @Test func itRelaysFloodsOnlyInEnvelopes() throws {
    let flood: [UInt8] = FrameBuilder(sourceMAC: stationMAC(13)).arpRequest()
    for (source, peer) in [(3, 0), (1, 0), (3, 1), (2, 1)] {
      #expect(try ports(flood, from: source, to: peer) == [])
    }
    #expect(try bridge.account.dropped(.notGranted) == 12)
    let envelope: [UInt8] = try #require(sent(flood, to: 3).first)
    #expect(!envelope.contains(flood[14...]))
    #expect(try ports(envelope, from: 3).starts(with: [0, 1, 2]))
  }

  @Test func anAnnouncementInAnEnvelopeCountsAsAFlood() throws {
    func floodCount() -> UInt64 { bridge.keys.counts(of: envelopeKey).flooded }
    var ends = FrameBuilder(
      sourceMAC: stationMAC(1), destinationMAC: .broadcast, source: read(Self.web),
      destination: read(Self.other))
    #expect(try sent(ends.arpRequest(), to: 3).count == 1 && floodCount() == 0)
    ends.destination = read("224.0.0.251")
    #expect(try sent(ends.echoRequest(), to: 3).count == 1 && floodCount() == 1)
  }

  @Test func joinedSegmentsAreConfinedToo() throws {
    func ports(_ ends: FrameBuilder, from source: Int = 2) throws -> [UInt16] {
      let stream = SealedStreamTests()
      var ends: FrameBuilder = ends
      ends.dontFragment = true
      let records: [[UInt8]] = stream.ranges().prefix(3).map {
        let segment = Array(stream.segment($0, isFinished: false)[34...])
        return sleeveRecord(
          from: MemorySwitch.peerName(source), to: PeerName(bits: 0),
          ends.ipv4(protocolNumber: 6, payload: segment))
      }
      return try self.ports(coalescing: records)
    }
    #expect(try ports(inward()) == [1])
    #expect(try ports(inward(at: 2)) == [] && ports(inward(), from: 3) == [])
    #expect(try bridge.account.dropped(.notGranted) == 6)
    try bench.check()
  }

  @Test func truncatedFramesAreAccountedFor() throws {
    let quoted: [UInt8] = zeroFrame(4) + tcp(outward(), 22, true)[14...]
    let frames: [[UInt8]] = [
      inward(at: 2).echoRequest(), inward(at: 2).icmpv6(type: 2, quoted),
      inward(at: 2).neighbour(135, of: read(Self.web)), inward(to: Self.other).arpRequest(),
    ]
    for frame in frames {
      for length in frame.indices { #expect(try ports(Array(frame[...length])) == []) }
    }
  }

  @Test(.enabled(if: cac_is_available(), "a sanitizer replaces the allocator"))
  func confiningAllocatesNothing() throws {
    func frames(_ ends: FrameBuilder) -> [[UInt8]] {
      [
        tcp(ends, 80, false), tcp(ends, 80, true), ends.arpRequest(),
        ends.neighbour(135, of: ends.destination),
      ]
    }
    for round in 0..<6 {
      for frame in [inward(), inward(at: 0), inward(from: Self.visitor)].flatMap(frames) {
        let outer = sleeveOuter(fromPeer: 2, try datagram(sleeveRecord(from: 2, to: 0, frame)))
        #expect(bridge.ports[MemorySwitch.underlay]?.arrive(outer) == true)
      }
      for frame in frames(outward()) { #expect(bridge.ports[port(1)]?.arrive(frame) == true) }
      cac_begin()
      _ = bridge.worker.runIteration()
      let count: UInt64 = cac_end()
      #expect(bridge.discard() > 0 && (count == 0 || round < 3))
    }
  }
}
