// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import Sealing
import SimulatedPorts
import TestSupport
import Testing

/// Tests encryption of GSO packets and decryption of GRO-coalesced sleeve datagrams.
struct SealedStreamTests {
  let data = (0..<30_500).map { UInt8(truncatingIfNeeded: $0 * 7 + $0 / 251) }

  /// Returns a TCP segment that carries `data[range]`, with a complete or partial checksum.
  func segment(
    _ range: Range<Int>, to station: Int = 2, flags: UInt8 = 0x10, isFinished: Bool
  ) -> [UInt8] {
    var builder = FrameBuilder(sourceMAC: stationMAC(1), destinationMAC: stationMAC(station))
    builder.dontFragment = true
    let header =
      [0, 1, 0, 2] + octets(UInt32(10 + range.lowerBound)) + [0, 0, 0, 1, 0x50, flags, 1, 0]
      + [0, 0, 0, 0]
    var frame = builder.ipv4(protocolNumber: 6, payload: header + data[range])
    let pseudo = Array(frame[26..<34]) + [0, 6] + octets(UInt16(frame.count - 34))
    let checksum = isFinished ? internetChecksum(pseudo + frame[34...]) : ~internetChecksum(pseudo)
    frame.replaceSubrange(50..<52, with: octets(checksum))
    return frame
  }

  func ranges(size: Int = 1000) -> [Range<Int>] {
    stride(from: 0, to: data.count, by: size).map { $0..<min($0 + size, data.count) }
  }

  /// Verifies each IPv4 header checksum, then strips the checksum and identification fields.
  func unnumbered(_ frames: [[UInt8]]?) -> [[UInt8]] {
    (frames ?? []).map { frame in
      #expect(internetChecksum(Array(frame[14..<34])) == 0)
      return Array(frame[..<18] + frame[20..<24] + frame[26...])
    }
  }

  // MARK: Sending

  @Test(arguments: CipherSuite.allCases, [(false, 1000), (true, 1000), (true, 8000)])
  func eachSegmentIsADatagram(suite: CipherSuite, way: (finishes: Bool, size: Int)) throws {
    var security = SecurityOptions()
    (security.ways, security.datagramLengthMax) = ([2: .sealedSleeve(suite)], 8972)
    let bench = try SecureBench(security) { $0.frameLengthMax = 9014 }
    var path = try bench.bridge.path(to: 2, security, bench.mesh)
    path.sleeve?.finishesChecksums = way.finishes
    bench.bridge.model.setPeer(
      try #require(bench.mesh.peers[2]), shortID: ShortID(MemorySwitch.peerShortID(2)), path: path,
      broadcast: [])
    bench.bridge.publish()
    var header = OffloadHeader()
    header.size = UInt16(way.size)
    let packet = segment(0..<data.count, to: 12, isFinished: false)
    let outers = bench.bridge.pass(packet, header, into: port(0))[MemorySwitch.underlay] ?? []
    let frames = try outers.enumerated().map { number, outer in
      var datagram = Array(outer[42...])
      #expect(outer == sleeveOuter(toPeer: 2, datagram))
      #expect(Array(datagram[7..<14]) == octets(UInt64(number), 7))
      var span = datagram.mutableSpan
      let outcome = bench.mesh.others.open(&span, key: try #require(bench.mesh.othersOpening[2]))
      #expect(outcome == .done)
      let destination = way.finishes ? 0 : MemorySwitch.peerName(2).bits
      #expect(
        Array(datagram[30..<44]) == octets(MemorySwitch.peerName(0).bits, 6)
          + octets(destination, 6) + octets(UInt16(datagram.count - 44)))
      return Array(datagram[44...])
    }
    let counted = (0..<64).reduce(0) { $0 + bench.bridge.keys.counts(of: $1).sealedBytes }
    #expect(counted == UInt64(outers.reduce(0) { $0 + $1.count - 42 }))
    let expected = ranges(size: way.size).map { segment($0, to: 12, isFinished: !way.finishes) }
    #expect(unnumbered(frames) == unnumbered(expected))
    #expect(try bench.bridge.account.sent == expected.count)
    try bench.check()
  }

  /// A UDP GSO packet holds at most 64 datagrams; a short remainder leaves as single datagrams.
  @Test(
    arguments: [(1000, 1), (300, 2), (470, 2), (8000, 1)],
    [(true, false), (true, true), (false, false)])
  func packetSocketGetsUDPGSO(
    cut: (size: Int, messages: Int), way: (hasGSO: Bool, isIPv6: Bool)
  ) throws {
    var security = SecurityOptions()
    (security.ways, security.datagramLengthMax) = ([2: .sealedSleeve(.aes256gcm)], 8952)
    let bench = try SecureBench(security) {
      ($0.frameLengthMax, $0.isOverIPv6) = (9014, way.isIPv6)
    }
    let slot = MemorySwitch.underlay.number
    let wire = try SocketPairPort(
      port: MemorySwitch.underlay, kind: .underlay, supportsUDPGSO: way.hasGSO)
    defer { withExtendedLifetime(wire) {} }
    try bench.bridge.stop(MemorySwitch.underlay)
    bench.bridge.channels.ports.fill(slot, with: wire.queue(of: bench.bridge.channels))
    bench.bridge.command(WorkerCommand(.startQueue, slot: slot))
    var header = OffloadHeader()
    header.size = UInt16(cut.size)
    _ = bench.bridge.pass(segment(0..<data.count, to: 12, isFinished: false), header, into: port(0))
    let messages = wire.takeSent()
    let start = SocketPairPort.headerLength + (way.isIPv6 ? 62 : 42)
    var frames: [[UInt8]] = []
    for message in messages {
      #expect(Array(message[start - 4..<start - 2]) == octets(UInt16(message.count - start + 8)))
      let size = message[1] == 0 ? message.count : Int(message[4]) | Int(message[5]) << 8
      for offset in stride(from: start, to: message.count, by: size) {
        var datagram = Array(message[offset...].prefix(size))
        var span = datagram.mutableSpan
        let outcome = bench.mesh.others.open(&span, key: try #require(bench.mesh.othersOpening[2]))
        #expect(outcome == .done)
        frames.append(Array(datagram[44...]))
      }
    }
    let expected = ranges(size: cut.size).map { segment($0, to: 12, isFinished: true) }
    #expect(messages.count == (way.hasGSO ? cut.messages : expected.count))
    #expect(unnumbered(frames) == unnumbered(expected))
    #expect(try bench.bridge.account.sent == expected.count)
    try bench.check()
  }

  @Test func nothingLeavesWithoutItsKey() throws {
    let bench = try SecureBench(ways: [2: .sealedSleeve(.chacha20poly1305)])
    bench.bridge.keys.remove(try #require(bench.mesh.sealing[2]))
    let packet = segment(0..<data.count, to: 12, isFinished: false)
    #expect(bench.bridge.pass(packet, OffloadHeader(), into: port(0)).isEmpty)
    #expect(try bench.bridge.account.dropped(.keyMissing) == 31)
    try bench.check()
  }

  // MARK: Receiving

  private func receiver(_ suite: CipherSuite = .chacha20poly1305) throws -> DecryptBench {
    try DecryptBench([1: .sealedSleeve(suite), 2: .sealedSleeve(suite)])
  }

  private func unfinished(_ frame: [UInt8], from peer: Int = 2) -> [UInt8] {
    octets(MemorySwitch.peerName(peer).bits, 6) + octets(UInt64(0), 6)
      + octets(UInt16(frame.count)) + frame
  }

  private func datagrams(_ bench: DecryptBench, size: Int = 1000) throws -> [[UInt8]] {
    try ranges(size: size).map {
      try bench.datagram([unfinished(segment($0, isFinished: false))], from: 2)
    }
  }

  /// Injects the datagrams as one GRO packet.
  private func pass(joined datagrams: [[UInt8]], _ bench: DecryptBench) -> [PortIndex: [[UInt8]]] {
    var header = OffloadHeader()
    (header.kind, header.size, header.offset) = (5, UInt16(datagrams[0].count), 6)
    let packet = sleeveOuter(fromPeer: 2, Array(datagrams.joined()))
    return bench.bridge.pass(packet, header, into: MemorySwitch.underlay)
  }

  /// With 300-byte segments, the datagrams exceed one decryption batch.
  @Test(arguments: CipherSuite.allCases, [1000, 300])
  func checksumsAreFinishedForAPortWithoutGSO(suite: CipherSuite, size: Int) throws {
    let bench = try receiver(suite)
    let expected = unnumbered(ranges(size: size).map { segment($0, isFinished: true) })
    let joined = try datagrams(bench, size: size)
    #expect(unnumbered(pass(joined: joined, bench)[port(1)]) == expected)
    #expect(pass(joined: joined, bench).isEmpty)
    #expect(try bench.bridge.account.dropped(.replayed) == joined.count)
    let single = try datagrams(bench, size: size).map { sleeveOuter(fromPeer: 2, $0) }
    #expect(unnumbered(try single.flatMap { try bench.pass($0)[port(1)] ?? [] }) == expected)
    #expect(try bench.isInOrder())
  }

  /// PSH moving to the last segment shows that the segments were coalesced.
  @Test func segmentsAreJoinedAcrossPSH() throws {
    let bench = try receiver()
    let joined = try zip(ranges(), [0x10, 0x18, 0x10]).map {
      try bench.datagram([unfinished(segment($0, flags: $1, isFinished: false))], from: 2)
    }
    #expect(pass(joined: joined, bench)[port(1)]?.map { $0[47] } == [0x10, 0x10, 0x18])
  }

  /// Returns ten UDP datagrams of one flow, with complete or partial checksums.
  func udpFrames(to station: Int = 2, isFinished: Bool) -> [[UInt8]] {
    var builder = FrameBuilder(sourceMAC: stationMAC(1), destinationMAC: stationMAC(station))
    builder.dontFragment = true
    return ranges().prefix(10).map { range in
      let length = octets(UInt16(8 + range.count))
      var frame = builder.ipv4(
        protocolNumber: 17, payload: [0, 1, 0, 67] + length + [0, 0] + data[range])
      let pseudo = Array(frame[26..<34]) + [0, 17] + length
      let sum = isFinished ? internetChecksum(pseudo + frame[34...]) : ~internetChecksum(pseudo)
      frame.replaceSubrange(40..<42, with: octets(sum))
      return frame
    }
  }

  /// Returns the UDP payloads of the packets that the AF_PACKET driver gives to port 1.
  func packetSocketPayloads(
    _ bridge: MemorySwitch, during work: () throws -> Void
  ) throws
    -> [[UInt8]]
  {
    let container = try SocketPairPort(port: port(1), kind: .station)
    try bridge.stop(port(1))
    bridge.channels.ports.fill(port(1).number, with: container.queue(of: bridge.channels))
    bridge.command(WorkerCommand(.startQueue, slot: port(1).number))
    try work()
    return container.takeSent().map { Array($0.dropFirst(SocketPairPort.headerLength + 42)) }
  }

  @Test(arguments: [false, true]) func aContainerGetsUDPAsItWasSent(wasGSO: Bool) throws {
    let bench = try receiver()
    let frames = udpFrames(isFinished: !wasGSO)
    let datagrams = try frames.map {
      try bench.datagram([wasGSO ? unfinished($0) : sleeveRecord(from: 2, to: 0, $0)], from: 2)
    }
    let payloads = try packetSocketPayloads(bench.bridge) { _ = pass(joined: datagrams, bench) }
    let sent = frames.map { Array($0.dropFirst(42)) }
    #expect(payloads == (wasGSO ? [Array(sent.joined())] : sent))
  }

  @Test func damagedAndOtherDatagramsBetweenLeaveTheRestInOrder() throws {
    let bench = try receiver()
    var joined = try datagrams(bench)
    var expected: [[UInt8]?] = ranges().map { segment($0, isFinished: true) }
    for place in [0, 7, 9, 30] {
      joined[place][200] ^= 1
      expected[place] = nil
    }
    // A bad checksum that is marked as complete must not be repaired.
    var wrong = segment(ranges()[15], isFinished: true)
    wrong[99] ^= 1
    let other = opaqueFrame(from: 1, to: 2, length: 1054)
    for (place, frame) in [15: wrong, 20: other] {
      joined[place] = try bench.datagram([sleeveRecord(from: 2, to: 0, frame)], from: 2)
      expected[place] = frame
    }
    let left = pass(joined: joined, bench)[port(1)] ?? []
    #expect(left.map { $0[26...] } == expected.compactMap { $0?[26...] })
    #expect(try bench.bridge.account.dropped(.notAuthentic) == 4)
    #expect(try bench.isInOrder())
  }

  @Test func datagramsOfTwoNeighboursInOnePacketOpenWithTheirOwnKeys() throws {
    let bench = try receiver()
    let joined = try zip(ranges(), [2, 2, 1, 1]).map {
      try bench.datagram([unfinished(segment($0, isFinished: false), from: $1)], from: $1)
    }
    #expect(pass(joined: joined, bench)[port(1)]?.count == 4)
    #expect(try bench.isInOrder())
  }

  @Test func floodGetsFinishedChecksumsAlsoForTheNextPeer() throws {
    let bench = try receiver()
    let joined = try ranges().prefix(3).map {
      try bench.datagram([unfinished(segment($0, to: 9, isFinished: false))], from: 2)
    }
    let left = pass(joined: joined, bench)
    let expected = unnumbered(ranges().prefix(3).map { segment($0, to: 9, isFinished: true) })
    #expect(unnumbered(left[port(0)]) == expected)
    let relayed = try (left[MemorySwitch.underlay] ?? []).map { outer in
      var datagram = Array(outer[42...])
      var span = datagram.mutableSpan
      _ = bench.mesh.others.open(&span, key: try #require(bench.mesh.othersOpening[1]))
      #expect(Array(datagram[30..<36]) == octets(MemorySwitch.peerName(2).bits, 6))
      return Array(datagram[44...])
    }
    #expect(unnumbered(relayed) == expected)
    #expect(try bench.isInOrder())
  }

  @Test func linkInClearTakesNoUnfinishedChecksum() throws {
    let bench = try DecryptBench([2: .plainSleeve])
    let joined = ranges().prefix(3).map {
      sleeveDatagram(from: MemorySwitch.peerName(2), [unfinished(segment($0, isFinished: false))])
    }
    #expect(pass(joined: joined, bench).isEmpty)
    #expect(try bench.bridge.account.dropped(.peerUnknown) == 3)
    #expect(try bench.isInOrder())
  }

  @Test func recordsWithDamagedHeadersAreAllAccountedFor() throws {
    var random = SeededGenerator(seed: testSeed(31))
    let bench = try receiver()
    for _ in 0..<200 {
      let joined = try ranges().prefix(6).map { range in
        var record = unfinished(segment(range, isFinished: false))
        if Int.random(in: 0..<3, using: &random) == 0 {
          record[Int.random(in: 0..<68, using: &random)] = UInt8.random(in: 0...255, using: &random)
        }
        return try bench.datagram([record], from: 2)
      }
      _ = pass(joined: joined, bench)
      try #require(try bench.isInOrder())
    }
  }
}
