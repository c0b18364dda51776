// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import Routing
import Sealing
import Telemetry
import TestSupport
import Testing
import Wire

/// GSO packets between the switch and peer 3, in envelopes. The test plays the relay, peer 2.
struct RelayedStreamTests {
  private let stream = SealedStreamTests()
  private let bench: SecureBench

  init() throws { bench = try EndToEndTests().bench(.sealedSleeve(.chacha20poly1305)) }

  private func envelopes(segmentSize: Int = 1000) throws -> [[UInt8]] {
    var header = OffloadHeader()
    header.size = UInt16(segmentSize)
    let packet = stream.segment(0..<stream.data.count, to: 13, isFinished: false)
    return try EndToEndTests().forwarded(bench.bridge.pass(packet, header, into: port(0)), bench)
  }

  private func envelope(_ frame: [UInt8]) throws -> [UInt8] {
    try #require(EndToEndTests().forwarded(bench.bridge.pass(frame, into: port(0)), bench).first)
  }

  /// Injects one GRO packet from the relay, with a datagram for each record.
  private func pass(_ records: [[UInt8]], outerClass: UInt8 = 0) throws -> [PortIndex: [[UInt8]]] {
    let datagrams = try records.map { record in
      var bytes = sleeveDatagram(from: MemorySwitch.peerName(2), [zeroFrame(24), record])
      var span = bytes.mutableSpan
      _ = bench.mesh.others.seal(&span, key: try #require(bench.mesh.othersSealing[2]))
      return bytes
    }
    var header = OffloadHeader()
    (header.kind, header.size, header.offset) = (5, UInt16(datagrams[0].count), 6)
    let packet = sleeveOuter(fromPeer: 2, Array(datagrams.joined()))
    return bench.bridge.pass(
      withTrafficClass(outerClass, packet), header, into: MemorySwitch.underlay)
  }

  private func delivered(_ frames: [[UInt8]]) throws -> [[UInt8]] {
    try pass(frames.map { sleeveRecord(from: 3, to: 0, $0) })[port(1)] ?? []
  }

  private func segments(size: Int = 1000) -> [[UInt8]] {
    stream.ranges(size: size).map { stream.segment($0, to: 13, isFinished: true) }
  }

  /// With 300-byte segments, the datagrams exceed one decryption batch.
  @Test(arguments: [1000, 300])
  func streamIsHiddenFromTheRelayAndArrivesOnce(size: Int) throws {
    let (envelopes, expected) = (try envelopes(segmentSize: size), segments(size: size))
    #expect(envelopes.map(\.count) == expected.map { $0.count + 38 })
    #expect(zip(envelopes, expected).allSatisfy { !$0.contains($1.suffix(16)) })
    #expect(stream.unnumbered(try delivered(envelopes)) == stream.unnumbered(expected))
    #expect(try delivered(envelopes).isEmpty)
    #expect(try bench.bridge.account.dropped(.replayed) == envelopes.count)
    try bench.check()
  }

  /// PSH moving to the last segment shows that the segments were coalesced.
  @Test func segmentsFromEnvelopesAreJoined() throws {
    let envelopes = try zip(stream.ranges(), [0x10, 0x18, 0x10]).map {
      try envelope(stream.segment($0, to: 13, flags: $1, isFinished: true))
    }
    #expect(try delivered(envelopes).map { $0[47] } == [0x10, 0x10, 0x18])
  }

  @Test func damagedEnvelopesAndWrongChecksumsLeaveTheRestInOrder() throws {
    var envelopes = try envelopes()
    var expected: [[UInt8]?] = segments()
    for place in [0, 7, 9] {
      envelopes[place][200] ^= 1
      expected[place] = nil
    }
    expected[15]?[99] ^= 1
    envelopes[15] = try envelope(try #require(expected[15]))
    #expect(try delivered(envelopes).map { $0[26...] } == expected.compactMap { $0?[26...] })
    #expect(try bench.bridge.account.dropped(.notAuthentic) == 3)
    try bench.check()
  }

  /// The last datagram of a GRO packet may be shorter, as one without an envelope is.
  @Test func relayCannotAppendASegmentOfItsOwn() throws {
    let forged = segments()[2]
    let header = octets(MemorySwitch.peerName(3).bits, 6) + zeroFrame(6)
    let records = try envelopes().prefix(2).map { sleeveRecord(from: 3, to: 0, $0) }
    let sent = try pass(records + [header + octets(UInt16(forged.count)) + forged])
    #expect(sent[port(1)]?.count == 2)
    #expect(try bench.bridge.account.dropped(.notSealed) == 1)
    try bench.check()
  }

  @Test func relayedUDPDatagramsAreNotJoined() throws {
    let frames = stream.udpFrames(to: 13, isFinished: true)
    let envelopes = try frames.map(envelope)
    let payloads = try stream.packetSocketPayloads(bench.bridge) { _ = try delivered(envelopes) }
    #expect(payloads == frames.map { Array($0.dropFirst(42)) })
  }

  private func capableEnvelopes() throws -> [[UInt8]] {
    let sent = try bench.pass(segments().map { withTrafficClass(2, $0) })
    #expect(sent.allSatisfy { $0[15] == 2 })
    return try bench.deliveries(sent.map { withTrafficClass(0, $0) })[2]?.map(\.frame) ?? []
  }

  @Test(arguments: [true, false], [1, 5])
  func markOnTheDatagramOrTheEnvelopeReachesTheFrames(isOuter: Bool, count: Int) throws {
    var envelopes = Array(try capableEnvelopes().prefix(count))
    for index in envelopes.indices where !isOuter { envelopes[index][7] |= 0xC0 }
    let records = envelopes.map { sleeveRecord(from: 3, to: 0, $0) }
    let sent = try pass(records, outerClass: isOuter ? 3 : 2)[port(1)] ?? []
    #expect(sent.count == count)
    #expect(sent.allSatisfy { $0[15] == 3 && internetChecksum(Array($0[14..<34])) == 0 })
    try bench.check()
  }

  /// A relay would drop a marked envelope before a hop without ECN.
  @Test func aFramesOwnMarkStaysInsideItsEnvelope() throws {
    let sent = try bench.pass([withTrafficClass(3, segments()[0])])
    let envelopes = try bench.deliveries(sent.map { withTrafficClass(0, $0) })[2] ?? []
    #expect(sent.map { $0[15] } == [2] && envelopes.map { $0.frame[7] >> 6 } == [2])
    #expect(try delivered(envelopes.map(\.frame)).map { $0[15] } == [3])
    try bench.check()
  }

  /// Returns a switch that has dropped one Not-ECT frame whose envelope the relay has marked.
  func provoked() throws -> MemorySwitch {
    var marked = try envelope(segments()[0])
    marked[7] |= 0xC0
    _ = try delivered([marked])
    return bench.bridge
  }

  @Test(arguments: [1, 5]) func aFalseMarkCostsNoFrameThatIsNotECNCapable(count: Int) throws {
    let records = try envelopes().prefix(count).map { sleeveRecord(from: 3, to: 0, $0) }
    let sent = try pass(records, outerClass: 3)[port(1)] ?? []
    #expect(sent.map { $0[15] } == Array(repeating: 0, count: count))
    try bench.check()
  }

  @Test(arguments: [1, 5]) func marksFromAFaultyNetworkAreIgnored(count: Int) throws {
    let records = try capableEnvelopes().prefix(count).map { sleeveRecord(from: 2, to: 1, $0) }
    var path = try bench.bridge.path(to: 2, bench.security, bench.mesh)
    path.ignoresMarks = true
    bench.bridge.model.setPeer(
      try #require(bench.mesh.peers[2]), shortID: ShortID(MemorySwitch.peerShortID(2)), path: path,
      broadcast: [])
    bench.bridge.publish()
    let sent = try pass(records, outerClass: 3)[MemorySwitch.underlay] ?? []
    #expect(sent.map { $0[15] } == Array(repeating: 2, count: count))
    try bench.check()
  }

  @Test(arguments: [true, false], [2, 3] as [UInt8])
  func relayPassesAMarkOnOrDropsIfTheNextHopWouldLoseIt(hasECN: Bool, outer: UInt8) throws {
    var path = try bench.bridge.path(to: 1, bench.security, bench.mesh)
    path.copiedClass = hasECN ? .ecn : .nothing
    bench.bridge.model.setPeer(
      try #require(bench.mesh.peers[1]), shortID: ShortID(MemorySwitch.peerShortID(1)), path: path,
      broadcast: [])
    bench.bridge.publish()
    let records = try capableEnvelopes().prefix(2).map { sleeveRecord(from: 3, to: 1, $0) }
    let sent = try pass(records, outerClass: outer)[MemorySwitch.underlay] ?? []
    let expected: [UInt8] = hasECN ? [outer, outer] : outer == 3 ? [] : [0, 0]
    let frames = try bench.deliveries(sent.map { withTrafficClass(0, $0) })[1] ?? []
    #expect(sent.map { $0[15] } == expected && frames.map { $0.frame[7] >> 6 } == expected)
    try bench.check()
  }

  @Test func congestedRelayDropsOneEnvelope() throws {
    let frames = try envelopes()
    bench.bridge.congest(peerAddress(1).bits)
    let sent = try pass(frames.map { sleeveRecord(from: 3, to: 1, $0) })[MemorySwitch.underlay]
    #expect(try bench.deliveries(sent ?? [])[1]?.map(\.frame) == Array(frames.dropFirst()))
    try bench.check()
  }

  @Test func envelopesInTransitLeaveUnchangedAndInOrder() throws {
    var frames = try envelopes()
    frames[12] = opaqueFrame(from: 13, to: 11, length: frames[12].count)
    var records = frames.map { sleeveRecord(from: 3, to: 1, $0) }
    records[20] = sleeveRecord(from: 2, to: 1, frames[20])
    let sent = try #require(bench.deliveries(pass(records)[MemorySwitch.underlay] ?? [])[1])
    #expect(sent.map(\.frame) == frames && sent.allSatisfy { $0.destination == 1 })
    #expect(sent.map(\.source) == frames.indices.map { $0 == 20 ? 2 : 3 })
    let relayed = bench.bridge.channels.counters.value(at: WorkerCounter.relayedBytes.rawValue)
    #expect(relayed == frames.joined().count)
    try bench.check()
  }
}
