// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import Sealing

extension FuzzTarget {
  private static let noiseKeys = (1...4).map {
    KeyPair(privateKey: .init(repeating: $0, count: 32))
  }

  /// Accepts exactly the credential "ok".
  private struct FixedJudge: PeerJudge {
    func refusal(of peer: PeerCredential, on occasion: JudgingOccasion) -> PeerRefusal? {
      peer.credential == Array("ok".utf8) ? nil : PeerRefusal(code: 1, reason: "no")
    }

    func standing(of name: PeerName) -> PeerStanding { .unknown }
  }

  /// Delivers a peer's bytes to a codec, changing at most one byte in transit.
  private struct HandshakeHarness {
    var codec: SessionCodec
    var damagedOffset: Int
    let damage: UInt8
    var isDamaged = false
    var replies: [UInt8] = []
    var outcome: AuthenticationOutcome?
    var eventCount = 0

    mutating func deliver(_ bytes: [UInt8]) throws {
      var bytes = bytes
      if damage != 0, bytes.indices.contains(damagedOffset) {
        bytes[damagedOffset] ^= damage
        isDamaged = true
      }
      damagedOffset -= bytes.count
      let progress = try codec.receive(bytes)
      replies += progress.reply
      outcome = outcome ?? progress.outcome
      eventCount += progress.events.count
    }

    mutating func send(_ body: [UInt8]) throws {
      try deliver([24, 16, 8, 0].map { UInt8(truncatingIfNeeded: body.count >> $0) } + body)
    }

    /// Plays the peer's part of the handshake.
    mutating func run(isInitiator: Bool, introduction: [UInt8], verdict: [UInt8]) throws {
      let header = codec.start()
      var noise = NoiseHandshake(
        isInitiator: isInitiator, staticKey: noiseKeys[2], ephemeralKey: noiseKeys[3],
        prologue: header + header)
      try deliver(header)
      if isInitiator { try send(noise.write([])) }
      _ = try noise.read(takeReply())
      try send(noise.write(introduction))
      if !isInitiator { _ = try noise.read(takeReply()) }
      var session = noise.split()
      try send(session?.sending.seal(verdict) ?? [])
    }

    private mutating func takeReply() -> [UInt8] {
      let length = replies.prefix(4).reduce(0) { $0 << 8 | Int($1) }
      defer { replies = Array(replies.dropFirst(4 + length)) }
      return Array(replies.dropFirst(4).prefix(length))
    }
  }

  /// Fuzzes a version 3 handshake from a peer that encrypts correctly.
  ///
  /// The input is: flags, the offset and bits of one damaged byte, the length of name and
  /// credential, those bytes, and the verdict. Flag 1 makes the peer the initiator, flag 2 appends
  /// valid features to the verdict, and flag 4 sends the verdict raw after the header.
  static func handshake(_ bytes: [UInt8]) throws {
    var reading = Reading(bytes)
    let (flags, offset, damage) = (reading.byte(), reading.byte(), reading.byte())
    let introduction = reading.bytes(Int(reading.byte()))
    let (rest, features) = (reading.bytes(bytes.count), HandshakeFeatureMap(["Name": "peer"]))
    var options = SessionCodec.Options(
      isOutbound: flags & 1 == 0, password: nil, keyPair: noiseKeys[0])
    options.identity = MeshIdentity(key: noiseKeys[1], credential: [], judge: FixedJudge())
    var harness = HandshakeHarness(
      codec: SessionCodec(options, features: features), damagedOffset: Int(offset), damage: damage)
    if flags & 4 != 0 {
      try? harness.deliver(harness.codec.start() + rest)
    } else {
      try? harness.run(
        isInitiator: flags & 1 != 0, introduction: introduction,
        verdict: rest + (flags & 2 != 0 ? features.gob : []))
    }
    let isEntitled =
      flags & 4 == 0 && !harness.isDamaged && introduction.dropFirst(6).elementsEqual("ok".utf8)
    if case .accepted(let peer)? = harness.outcome {
      try hold(isEntitled && rest.first == 0, "only an intact, accepted handshake succeeds")
      return try hold(peer.key == noiseKeys[2].publicKey, "the judge sees the proven key")
    }
    try hold(!(isEntitled && rest == [0] && flags & 2 != 0), "a valid handshake succeeds")
    try hold(harness.eventCount == 0, "nothing is read from a peer that was not accepted")
    try hold((try? harness.codec.seal(.heartbeat, [])) == nil, "nothing is sent to such a peer")
    if case .refusedBy(_, let refusal)? = harness.outcome {
      try hold(isEntitled, "only a member's refusal is reported")
      try hold(refusal.reason.utf8.allSatisfy { $0 >= 32 }, "a refusal is safe to print")
    }
  }
}
