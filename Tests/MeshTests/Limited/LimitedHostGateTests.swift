// SPDX-License-Identifier: Apache-2.0

import Inet
import Testing

@testable import Mesh

/// Member 1 judges the messages of the limited host 2. Host 3 is another member.
@Suite struct LimitedHostGateTests {
  private static let host = HandshakeFeatures(
    name: MachineNetwork.name(2), nickname: "vps", uid: 2, connectionID: 1, shortID: nil,
    isTrusting: false, overlays: nil, extensions: [])

  private var gate = LimitedHostGate()
  private var context = MeshContext(host: 1) {
    $0.channels = [GossipChannel("open"), GossipChannel("closed")]
    $0.limitedChannels = [GossipChannel("open")]
  }

  /// Returns what the gate delivers.
  private mutating func passed(_ tag: MessageTag, _ payload: [UInt8]) -> [UInt8]? {
    let verdict = gate.judge(tag, payload, from: Self.host, context.view(known: [2, 3]))
    return if case .pass(let checked) = verdict { checked } else { nil }
  }

  private func envelope(_ channel: String, from: UInt8 = 2, to: UInt8?, length: Int = 1) -> [UInt8]
  {
    GossipEnvelope(
      channel: channel, source: MachineNetwork.name(from), destination: to.map(MachineNetwork.name),
      payload: [UInt8](repeating: 0, count: length)
    ).gob
  }

  @Test(arguments: ["open", "closed", "unknown", "topology", "weft-namesakes", "weft-tunnels"])
  mutating func onlyItsOwnUnicastsOnOpenChannelsPass(channel: String) {
    for destination: UInt8 in [1, 3] {
      let own: [UInt8] = envelope(channel, to: destination)
      #expect(passed(.gossipUnicast, own) == (channel == "open" ? own : nil))
      #expect(passed(.gossipUnicast, envelope(channel, from: 4, to: destination)) == nil)
    }
    #expect(passed(.gossip, envelope(channel, to: nil)) == nil)
    #expect(passed(.gossipBroadcast, envelope(channel, to: nil)) == nil)
    #expect(
      passed(.digest, DigestMessage.pull(GossipChannel(channel), GossipDigest()).bytes) == nil)
    #expect(passed(.gossipUnicast, envelope(channel, to: 1, length: 128 << 10)) == nil)
  }

  @Test mutating func itDescribesOnlyItselfAndMisleadsNobody() {
    func bytes(_ peers: PeerDescription...) -> [UInt8] {
      DigestMessage.changes(peers.map { PeerDescriptionDelta(peer: $0) }).bytes
    }
    var claimed = PeerDescription(host: 2)
    claimed.shortID = context.view().topology.own.shortID
    let addresses = [
      "192.0.2.1", "10.0.0.1", "100.64.0.1", "127.0.0.1", "169.254.1.1", "[fd00::1]",
    ]
    claimed.connections = zip(UInt8(3)..., addresses).map {
      .init(
        peer: MachineNetwork.name($0), address: "\($1):22", isOutbound: true, isEstablished: true)
    }
    var checked: PeerDescription = claimed
    (checked.nickname, checked.shortID) = ("vps", nil)
    for index in 1..<addresses.count { checked.connections[index].address = "" }
    #expect(passed(.digest, bytes(claimed)) == bytes(checked))
    #expect(passed(.digest, bytes(PeerDescription(host: 3))) == nil)
    #expect(passed(.digest, bytes(claimed, PeerDescription(host: 3))) == nil)
  }

  @Test mutating func itsSharesAreBoundedAndRecover() {
    let description = DigestMessage.changes([PeerDescriptionDelta(peer: PeerDescription(host: 2))])
    let messages: [(MessageTag, [UInt8])] = [
      (.heartbeat, []), (.gossipUnicast, envelope("open", to: 3)), (.digest, description.bytes),
      (.gossipUnicast, envelope("open", to: 3, length: 4096)),
    ]
    let counts: [Int] = messages.map { tag, payload in
      context.now = context.now.advanced(by: .seconds(100))
      return (0..<600).count { _ in passed(tag, payload) != nil }
    }
    #expect(counts == [512, 256, 64, 128])
    let sessions = (0..<99).count { _ in gate.admitsSession(of: Self.host.name, now: context.now) }
    #expect(sessions == 16)
  }
}
