// SPDX-License-Identifier: Apache-2.0

import CaptureSupport
import Gob
import Inet
import Presence
import TestSupport
import Testing

@testable import IPAM

/// Compares `IPallocation` gossip messages with bytes from Go's gob encoder.
@Suite struct AddressMessageTests {
  private static let a = PeerName(bits: 0x0200_0000_000A)
  private static let b = PeerName(bits: 0x0200_0000_000B)
  private static let definitions = hexadecimal(
    """
    45 ff810301010b676f73736970537461746501ff8200010401034e6f7701040001094e69636b6e616d657301ff
    840001055061786f7301ff9000010452696e6701ff92000000
    28 ff83040101186d61705b6d6573682e506565724e616d655d737472696e6701ff84000106010c0000
    1d ff8f0401010b476f73736970537461746501ff900001ff8601ff880000
    1d ff85030102ff8600010201044e616d6501060001035549440106000000
    38 ff87030102ff88000103010750726f6d69736501ff8a000108416363657074656401ff8a00010b4163636570
    74656456616c01ff8c000000
    30 ff890301010a50726f706f73616c494401ff8a0001020105526f756e64010600010850726f706f7365720
    1ff86000000
    32 ff8b0301010d416363657074656456616c756501ff8c000102010556616c756501ff8e0001064f726967696e
    01ff8a000000
    13 ff8d0201010556616c756501ff8e0001060000
    45 ff910301010452696e6701ff92000105010553746172740106000103456e6401060001045065657201060001
    07456e747269657301ff96000105536565647301ff98000000
    16 ff9502010107656e747269657301ff960001ff940000
    34 ff93030102ff940001040105546f6b656e010600010450656572010600010756657273696f6e010600010446
    7265650106000000
    1d ff970201010f5b5d6d6573682e506565724e616d6501ff980001060000
    """)
  private static let start = "ff82 01 fccaa7e200 01 01 fa02000000000a 05 686f737441"

  private func expect(_ state: IPAMGossipState, is text: String) throws {
    let bytes = Self.definitions + hexadecimal(text)
    #expect(state.gob(from: Self.a) == bytes)
    #expect(try IPAMGossipState(gob: bytes) == state)
  }

  private var state: IPAMGossipState {
    IPAMGossipState(time: 1_700_000_000, nicknames: [Self.a: "hostA"])
  }

  @Test func electorsAndObserversAreToldApart() throws {
    var state = state
    try expect(state, is: "18 \(Self.start) 00")
    state.votes = [:]
    try expect(state, is: "1a \(Self.start) 01 00 00")
  }

  @Test func aPromiseIsAsGoWritesIt() throws {
    var state = state
    let elector = PaxosNodeID(Self.a, uid: 0x1122_3344_5566_7788)
    var vote = PaxosVote()
    vote.promise = PaxosProposal(round: 1, proposer: elector)
    state.votes = [elector: vote]
    let node = "01 fa02000000000a 01 f81122334455667788 00"
    try expect(
      state,
      is:
        "50 \(Self.start) 01 01 \(node) 01 01 01 01 \(node) 00 01 02 00 00 01 02 02 00 00 00 00 00")
  }

  @Test func aRingIsAsGoWritesIt() throws {
    var state = state
    state.ring = AddressRing(
      allocationRange: AddressRange(.of("10.32.0.0/12")), dividedAmong: [Self.a, Self.b])
    try expect(
      state,
      is: """
        68 \(Self.start) 02 01 fc0a200000 01 fc0a300000 01 fa02000000000a
        01 02 01 fc0a200000 01 fa02000000000a 02 fd080000 00
        01 fc0a280000 01 fa02000000000b 02 fd080000 00
        01 02 fa02000000000a fa02000000000b 00 00
        """)
  }

  @Test func aRangeIsAsGoWritesIt() throws {
    let bytes = hexadecimal(
      """
      25 ff810301010552616e676501ff82000102010553746172740106000103456e640106000000
      0f ff82 01 fc0a200000 01 fc0a300000 00
      """)
    #expect(AddressRange(.of("10.32.0.0/12")).gob == bytes)
    #expect(try AddressRange(gob: bytes) == AddressRange(.of("10.32.0.0/12")))
  }

  // MARK: Invalid messages

  private func refuses(_ state: IPAMGossipState, _ hint: String) {
    let error = #expect(throws: AddressError.self) {
      try IPAMGossipState(gob: state.gob(from: Self.a))
    }
    #expect(error?.description.contains(hint) == true, "\(String(describing: error))")
  }

  @Test func whatIsBeyondTheLimitsIsRefusedWithASentence() {
    var state = state
    state.nicknames = [Self.a: String(repeating: "x", count: 257)]
    refuses(state, "a nickname of 257 bytes")
    state.nicknames = [:]
    for number in 1...4097 { state.nicknames[PeerName(bits: UInt64(number))] = "x" }
    refuses(state, "the nicknames of 4097 peers")
    state.nicknames = [:]
    var ring = AddressRing(allocationRange: AddressRange(0, 200_000))
    ring.entries = (0...65_536).map { RingEntry($0, Self.a) }
    state.ring = ring
    refuses(state, "a ring of 65537 tokens")
    ring.entries = [RingEntry(0, Self.a, version: .max)]
    state.ring = ring
    refuses(state, "version 4294967295")
  }

  @Test func tokensInTheWrongPlaceAreRefused() {
    var state = state
    for tokens: [UInt32] in [[20, 10], [10, 10], [0, 100]] {
      var ring = AddressRing(allocationRange: AddressRange(0, 100))
      ring.entries = tokens.map { RingEntry($0, Self.a) }
      state.ring = ring
      refuses(state, "in the wrong place")
    }
  }

  @Test func anyBytesAreReadOrRefused() {
    var random = SeededGenerator(seed: testSeed(3))
    var state = state
    state.ring = AddressRing(allocationRange: AddressRange(0, 64), dividedAmong: [Self.a, Self.b])
    let bytes = state.gob(from: Self.a)
    var refusedCount = 0
    for _ in 0..<3000 {
      var broken = bytes
      for _ in 0...random.number(below: 3) {
        broken[random.number(below: broken.count)] = UInt8(random.number(below: 256))
      }
      broken.removeLast(random.number(below: 2) * random.number(below: broken.count))
      do { _ = try IPAMGossipState(gob: broken) } catch { refusedCount += 1 }
    }
    #expect(refusedCount > 1000)
  }
}

/// Tests against IPAM gossip captured between two Weave routers.
@Suite struct RecordedAddressTests {
  private static func messages() throws -> [(
    way: GossipDeliveryMode, source: PeerName, payload: [UInt8]
  )] {
    let session = try #require(try Capture(named: "weave-v2-plain").sessions.first)
    // Keep capture order: a frame counts when its last byte arrives.
    var streams: [Bool: [UInt8]] = [:]
    var counts: [Bool: Int] = [:]
    var frames: [[UInt8]] = []
    for piece in session.pieces {
      streams[piece.isFromClient, default: []] += piece.bytes
      guard let stream = Protocol2Stream(streams[piece.isFromClient] ?? []) else { continue }
      frames += stream.frames.dropFirst(counts[piece.isFromClient] ?? 0)
      counts[piece.isFromClient] = stream.frames.count
    }
    return try frames.compactMap { frame in
      guard let tag = frame.first, 4...6 ~= tag else { return nil }
      var decoder = GobDecoder(Array(frame.dropFirst()))
      guard try decoder.next() == .string("IPallocation"),
        case .uint(let source) = try decoder.next()
      else { return nil }
      if tag == 5 { _ = try decoder.next() }
      guard case .bytes(let payload) = try decoder.next() else { return nil }
      let way: GossipDeliveryMode = tag == 4 ? .gossip : tag == 5 ? .unicast : .broadcast
      return (way, PeerName(bits: source), payload)
    }
  }

  @Test func everyRecordedStateIsReadAndWrittenAlike() throws {
    let messages = try Self.messages()
    #expect(messages.count >= 6)
    var hasVotes = false
    var hasRing = false
    for (way, source, payload) in messages {
      let gob = way == .unicast ? Array(payload.dropFirst()) : payload
      if way == .unicast, payload.first != 1 { continue }
      let state = try IPAMGossipState(gob: gob)
      #expect(try IPAMGossipState(gob: state.gob(from: source)) == state)
      #expect(state.nicknames[source] != nil)
      hasVotes = hasVotes || state.votes?.isEmpty == false
      hasRing = hasRing || state.ring != nil
    }
    #expect(hasVotes && hasRing)
  }

  @Test func aThirdHostLearnsTheRingOfTwoRouters() throws {
    let c = PeerName(bits: 0x0200_0000_000C)
    var allocator = AddressAllocator(
      .init(range: .of("10.32.0.0/12"), start: .consensus(peerCount: 3)), name: c, uid: 7,
      nickname: "hostC", saved: SavedAllocatorState(), random: SeededGenerator(seed: testSeed()),
      now: .zero)
    allocator.apply(.found([PeerName(bits: 0x0200_0000_000A), PeerName(bits: 0x0200_0000_000B)]))
    for (way, source, payload) in try Self.messages() {
      try allocator.handle(payload, way, from: source, at: .seconds(1))
    }
    let shares = allocator.report(at: .seconds(2)).shares
    #expect(
      shares.map(\.nickname) == ["hostA", "hostB"] && shares.map(\.count) == [1 << 19, 1 << 19])
    #expect(allocator.report(at: .seconds(2)).conflicts == [])
    // The allocator requests space from one of the routers.
    _ = allocator.takeEffects()
    allocator.allocate(nil, for: "c1", request: 1, at: .seconds(3))
    guard case .sendGossip(let peer, let request) = allocator.takeEffects().first else {
      Issue.record("nobody is asked")
      return
    }
    #expect(shares.map(\.peer).contains(peer) && request.first == 0)
    let hosts = AddressRange(hostsOf: .of("10.32.0.0/12"))
    #expect(try AddressRange(gob: Array(request.dropFirst())) == hosts)
  }

  /// Two Weft allocators must agree on the same ring as the captured Weave routers.
  @Test func theElectionEndsWithTheRecordedRing() throws {
    let recorded = try #require(
      try Self.messages().compactMap { message -> AddressRing? in
        message.way == .unicast ? nil : try IPAMGossipState(gob: message.payload).ring
      }.first)
    var world = World(
      .init(range: .of("10.32.0.0/12"), start: .consensus(peerCount: 2)), hosts: 2, seed: testSeed()
    )
    try world.start(0)
    try world.start(1)
    try world.allocate(0, "c1")
    try world.run(for: .seconds(5))
    let ring = try #require(world.hosts[1].allocator?.ring)
    #expect(ring.seeds == recorded.seeds)
    #expect(ring.entries.map(\.token) == recorded.entries.map(\.token))
    #expect(ring.entries.map(\.peer) == recorded.entries.map(\.peer))
  }
}
