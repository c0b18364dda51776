// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

/// Mutual authentication by Noise XX, for new sessions, password sessions and distant peers.
///
/// The second and third Noise messages carry the sender's name and credential. Each end's first
/// transport message, the initiator's first, is a verdict: a refusal, or an attachment that only an
/// accepted peer may read.
struct PeerHandshake: Sendable {
  enum Result: Sendable {
    case accepted(PeerCredential, NoiseSession, attachment: [UInt8])
    case refused(PeerCredential, PeerRefusal)
    case refusedBy(PeerCredential, PeerRefusal)
  }

  struct Progress: Sendable {
    /// Messages to send in order, even after a refusal.
    var replies: [[UInt8]] = []
    var result: Result?
  }

  private enum State: Sendable {
    case exchangingKeys(NoiseHandshake)
    case awaitingVerdict(PeerCredential, NoiseSession)
    case finished
  }

  private static let nameLength: Int = 6
  private static let acceptance: UInt8 = 0
  private static let refusal: UInt8 = 1

  private let isInitiator: Bool
  /// Our peer name and credential, as sent in the handshake.
  private let introduction: [UInt8]
  /// Data sent with our acceptance, which only an accepted peer can read.
  private let attachment: [UInt8]
  private var state: State

  init(
    _ identity: MeshIdentity, name: PeerName, isInitiator: Bool, ephemeralKey: KeyPair,
    prologue: [UInt8], attachment: [UInt8]
  ) {
    self.isInitiator = isInitiator
    self.attachment = attachment
    introduction = name.octets + identity.credential
    state = .exchangingKeys(
      NoiseHandshake(
        isInitiator: isInitiator, staticKey: identity.key, ephemeralKey: ephemeralKey,
        prologue: prologue))
  }

  /// Returns the messages that open the handshake: one for the initiator, none for the responder.
  mutating func start() -> [[UInt8]] {
    guard isInitiator, case .exchangingKeys(var noise) = state,
      let message: [UInt8] = try? noise.write([])
    else { return [] }
    state = .exchangingKeys(noise)
    return [message]
  }

  /// Processes the peer's next message. An error ends the handshake.
  mutating func receive(
    _ message: [UInt8], judge: any PeerJudge
  ) throws(NoiseHandshake.Failure) -> Progress {
    let current: State = state
    state = .finished
    switch current {
    case .exchangingKeys(var noise): return try exchangeKeys(message, &noise, judge: judge)
    case .awaitingVerdict(let peer, var session):
      return try receiveVerdict(message, from: peer, &session, judge: judge)
    case .finished: throw .malformed
    }
  }

  private mutating func exchangeKeys(
    _ message: [UInt8], _ noise: inout NoiseHandshake, judge: any PeerJudge
  ) throws(NoiseHandshake.Failure) -> Progress {
    let payload: [UInt8] = try noise.read(message)
    var progress = Progress()
    if isInitiator || noise.remoteStaticKey.isEmpty {
      progress.replies = [try noise.write(introduction)]
    }
    guard var session: NoiseSession = noise.split() else {
      state = .exchangingKeys(noise)
      return progress
    }
    guard 0...MeshIdentity.credentialLengthMax ~= payload.count - Self.nameLength else {
      throw .malformed
    }
    let peer = PeerCredential(
      name: PeerName(bits: UInt64(bigEndianBytes: payload.prefix(Self.nameLength))),
      key: noise.remoteStaticKey, credential: Array(payload.dropFirst(Self.nameLength)))
    if isInitiator {
      let refusal: PeerRefusal? = judge.refusal(of: peer, on: .handshake)
      progress.replies.append(session.sending.seal(verdict(refusal)))
      progress.result = refusal.map { .refused(peer, $0) }
    }
    if progress.result == nil { state = .awaitingVerdict(peer, session) }
    return progress
  }

  private func receiveVerdict(
    _ message: [UInt8], from peer: PeerCredential, _ session: inout NoiseSession,
    judge: any PeerJudge
  ) throws(NoiseHandshake.Failure) -> Progress {
    guard let body: [UInt8] = session.receiving.open(message[...]) else { throw .notAuthentic }
    let theirs: PeerRefusal? = body.first == Self.refusal ? PeerRefusal(body.dropFirst()) : nil
    guard theirs != nil || body.first == Self.acceptance else { throw .malformed }
    // The initiator's judge may have changed since the initiator sent its verdict.
    let ours: PeerRefusal? = judge.refusal(of: peer, on: isInitiator ? .review : .handshake)
    var progress = Progress()
    if !isInitiator, theirs == nil { progress.replies = [session.sending.seal(verdict(ours))] }
    if let ours {
      progress.result = .refused(peer, ours)
    } else if let theirs {
      progress.result = .refusedBy(peer, theirs)
    } else {
      progress.result = .accepted(peer, session, attachment: Array(body.dropFirst()))
    }
    return progress
  }

  private func verdict(_ refusal: PeerRefusal?) -> [UInt8] {
    refusal.map { [Self.refusal] + $0.bytes } ?? [Self.acceptance] + attachment
  }
}

extension PeerRefusal {
  /// Parses a code and UTF-8 text, and makes the text safe to print.
  init?(_ bytes: ArraySlice<UInt8>) {
    guard let code: UInt8 = bytes.first else { return nil }
    self.init(code: code, reason: String(decoding: bytes.dropFirst(), as: UTF8.self).humanReadable)
  }

  var bytes: [UInt8] { [code] + reason.humanReadable.utf8 }
}
