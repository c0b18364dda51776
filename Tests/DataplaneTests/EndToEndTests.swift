// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Foundation
import Inet
import Routing
import Sealing
import TestSupport
import Testing

/// Frames between the switch and peer 3. The test plays the relay, peer 2, with the relay's keys.
@Suite struct EndToEndTests {
  private static let ways: [NeighbourWay] = [
    .sealedSleeve(.chacha20poly1305), .sealedVXLAN, .plainVXLAN, .plainSleeve,
  ]
  /// Part of the payload of every test frame.
  private static let secret = [UInt8](1...12)

  /// Both directions share one key here, so that the switch can decrypt its own envelopes.
  func bench(
    _ way: NeighbourWay, hasKey: Bool = true, limit: Int = 1400
  ) throws -> SecureBench {
    var security = SecurityOptions()
    (security.ways, security.mayFragment) = ([1: way, 2: way], true)
    security.datagramLengthMax = limit + 72
    let bench = try SecureBench(security) { $0.frameLengthMax = limit + 114 }
    let base = try #require(SessionKey(bytes: MemorySwitch.keyBytes(3)))
    let keys = (hasKey ? [true, false] : []).compactMap {
      bench.bridge.keys.add(
        FrameKey(
          .chacha20poly1305, layout: .sleeve, isEncrypting: $0, identifier: 1, from: base,
          nonce: [1], info: []))
    }
    let far = EndToEndState(
      rules: [.encrypts, .verifies], sealing: keys.first, openings: Array(keys.dropFirst()),
      remoteFrameLengthMax: limit)
    for (number, index) in bench.mesh.peers {
      bench.bridge.model.setEndToEnd(number == 3 ? far : EndToEndState(rules: .verifies), of: index)
    }
    bench.bridge.learn(1, at: behind(port: 0))
    return bench
  }

  /// Returns what the relay forwards to peer 3, after decrypting with the relay's keys.
  func forwarded(_ sent: [PortIndex: [[UInt8]]], _ bench: SecureBench) throws -> [[UInt8]] {
    let all = try bench.deliveries(sent[MemorySwitch.underlay] ?? [])[2] ?? []
    return all.filter { $0.destination == 3 }.map(\.frame)
  }

  /// Delivers a frame from the relay, which names `source` as its origin.
  private func relay(
    _ frame: [UInt8], from source: Int, _ bench: SecureBench
  ) throws -> [PortIndex: [[UInt8]]] {
    func sealed(_ bytes: [UInt8]) -> [UInt8] {
      var bytes = bytes
      var span = bytes.mutableSpan
      _ = bench.mesh.others.seal(&span, key: bench.mesh.othersSealing[2] ?? 0)
      return bytes
    }
    let (name, record) = (MemorySwitch.peerName(2), sleeveRecord(from: source, to: 0, frame))
    var outer = meshOuter(
      fromPeer: 2, frame,
      network: meshNetwork(from: MemorySwitch.peerShortID(source), to: MemorySwitch.peerShortID(0)))
    switch bench.security.ways[2] {
    case .plainVXLAN, nil: break
    case .plainSleeve: outer = sleeveOuter(fromPeer: 2, sleeveDatagram(from: name, [record]))
    case .sealedSleeve:
      outer = sleeveOuter(fromPeer: 2, sealed(sleeveDatagram(from: name, [zeroFrame(24), record])))
    case .sealedVXLAN:
      let padding = [UInt8](1...3).prefix(-outer.count & 3)
      let parts = [zeroFrame(16), Array(outer[34...]), Array(padding), [UInt8(padding.count), 17]]
      outer = FrameBuilder(
        sourceMAC: peerMAC(2), destinationMAC: MemorySwitch.ownMAC, source: peerAddress(2),
        destination: MemorySwitch.ownAddress
      ).ipv4(protocolNumber: 50, payload: sealed(parts.flatMap(\.self) + zeroFrame(16)))
    }
    return try bench.bridge.pass(outer, into: MemorySwitch.underlay)
  }

  @Test(arguments: ways, [1400, 9000])
  func relayCanNeitherReadNorChangeNorReplay(way: NeighbourWay, limit: Int) throws {
    let bench = try bench(way, limit: limit)
    // Station 13 is behind peer 3. Station 99 is unknown, and flooded because a peer has no key.
    _ = bench.bridge.model.addPeer(underlayPort: MemorySwitch.underlay)
    _ = bench.bridge.model.commit()
    for (destination, length) in [(13, 60), (13, limit - 38), (99, 60), (99, limit - 38)] {
      let frame = opaqueFrame(from: 1, to: destination, length: length)
      let envelopes = try forwarded(bench.bridge.pass(frame, into: port(0)), bench)
      try #require(envelopes.map(\.count) == [length + 38])
      #expect(frame.contains(Self.secret) && !envelopes[0].contains(Self.secret))
      for offset in [0, 8, 13, 21, 22, 38, length + 37] {
        var changed = envelopes[0]
        changed[offset] ^= 4
        #expect(try relay(changed, from: 3, bench).isEmpty, "byte \(offset)")
      }
      let delivered = try relay(envelopes[0], from: 3, bench)
      #expect(delivered[port(1)] == [frame] && delivered[MemorySwitch.underlay] == nil)
      #expect(try relay(envelopes[0], from: 3, bench).isEmpty)
    }
    #expect(try bench.bridge.account.dropped(.replayed) == 4)
    try bench.check()
  }

  @Test(arguments: ways)
  func relayCannotSendUnicastInAnotherPeersName(way: NeighbourWay) throws {
    let bench = try bench(way)
    let unicast = frame(from: 13, to: 1)
    for source in [1, 3] { #expect(try relay(unicast, from: source, bench).isEmpty) }
    #expect(try bench.bridge.account.dropped(.notSealed) == 2)
    #expect(try relay(unicast, from: 2, bench) == [port(0): [unicast]])
    let broadcast = [UInt8](repeating: 255, count: 6) + unicast.dropFirst(6)
    let flooded = try relay(broadcast, from: 3, bench)
    #expect(flooded[port(0)] == [broadcast] && flooded[MemorySwitch.underlay]?.count == 1)
    try bench.check()
  }

  private func query(isReply: Bool = false, from source: Int, about wanted: Int) -> [UInt8] {
    let fields: [[UInt8]] = [
      [3, 0x77, 0x65, 0x66, 0x74, isReply ? 1 : 0], octets(stationMAC(source).bits, 6),
      [0x88, 0xB6], octets(stationMAC(wanted).bits, 6), [0, 0],
    ]
    return fields.flatMap(\.self)
  }

  @Test(arguments: ways, [1, 3])
  func unknownUnicastWaitsForItsPeerAndIsNotFlooded(way: NeighbourWay, owner: Int) throws {
    let bench = try bench(way)
    let frames = (0...20).map { opaqueFrame(from: 1, to: 77, length: 60 + $0) }
    let requests = try bench.pass(frames.dropLast())
    #expect(try bench.bridge.account.held == 20 && bench.bridge.account.isBalanced)
    let location = behind(peer: try #require(bench.mesh.peers[owner]))
    #expect(
      try relay(query(isReply: true, from: 77, about: 77), from: owner, bench)[port(0)] == nil)
    #expect(bench.bridge.takeLearnEvents().map(\.location) == [location])
    bench.bridge.learn(77, at: location)
    let sent = try bench.deliveries(bench.pass([frames[20]])).values.joined()
    let asked = try bench.deliveries(requests).values.joined()
    #expect(Set(asked.map(\.frame)) == [query(from: 1, about: 77)])
    #expect(sent.map(\.frame.count) == frames.map { $0.count + (owner == 3 ? 38 : 0) })
    #expect(sent.allSatisfy { $0.destination == owner })
    #expect(sent.contains { $0.frame.contains(Self.secret) } == (owner == 1))
    try bench.check()
  }

  @Test(arguments: [1, 11, 77])
  func onlyQueriesForLocalAddressesAreAnswered(wanted: Int) throws {
    let bench = try bench(.sealedVXLAN)
    let request = query(from: 13, about: wanted)
    let sent = try relay(request, from: 3, bench)
    #expect(Array(sent.keys) == [MemorySwitch.underlay])
    let frames = try bench.deliveries(sent[MemorySwitch.underlay] ?? [])[1]?.map(\.frame)
    #expect(frames == (wanted == 1 ? [query(isReply: true, from: 1, about: 1)] : []) + [request])
    #expect(try relay(Array(request.prefix(14)), from: 3, bench).values.joined().count == 1)
    try bench.check()
  }

  @Test func unansweredFramesAreBoundedAndExpire() throws {
    let bench = try bench(.sealedVXLAN)
    bench.bridge.worker.simulateTime(nanoseconds: 0)
    for _ in 0..<200 { _ = try bench.pass([frame(from: 1, to: 77)]) }
    #expect(try (1...128).contains(bench.bridge.account.held))
    bench.bridge.worker.simulateTime(nanoseconds: 3_000_000_000)
    #expect(try bench.pass([]).isEmpty)
    #expect(try bench.bridge.account.dropped(.nobodyToFloodTo) == 200)
    try bench.check()
  }

  @Test(arguments: ways, [true, false])
  func segmentsAndFragmentsNeverLeaveInClear(way: NeighbourWay, hasKey: Bool) throws {
    let bench = try bench(way, hasKey: hasKey)
    var builder = FrameBuilder(sourceMAC: stationMAC(1), destinationMAC: stationMAC(13))
    builder.dontFragment = false
    func datagram(_ length: Int) -> [UInt8] {
      let payload = (0..<length).map { UInt8($0 % 13) }
      return builder.udp(sourcePort: 1, destinationPort: 2, payload: payload)
    }
    var offload = OffloadHeader()
    (offload.kind, offload.offset) = (5, 6)
    var envelopes = try forwarded(bench.bridge.pass(datagram(1400), into: port(0)), bench)
    envelopes += try forwarded(bench.bridge.pass(datagram(3000), offload, into: port(0)), bench)
    #expect(envelopes.count == (hasKey ? 2 + 3 : 0))
    #expect(envelopes.allSatisfy { $0.count <= 1400 && !$0.contains(Self.secret) })

    let long = try bench.bridge.pass(opaqueFrame(from: 1, to: 13, length: 1500), into: port(0))
    #expect(long.count == (hasKey && way.overlay == .sleeve ? 1 : 0))
    #expect(!long.values.joined().contains { $0.contains(Self.secret) })

    builder.dontFragment = true
    let error = try #require(bench.bridge.pass(datagram(1400), into: port(0))[port(0)]?.first)
    #expect(error[40..<42].elementsEqual(octets(UInt16(1400 - 38 - 14))))
    try bench.check()
  }
}
