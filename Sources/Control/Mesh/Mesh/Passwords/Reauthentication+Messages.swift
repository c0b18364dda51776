// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Sealing

/// Handlers for the peer's reauthentication messages.
extension Reauthentication {
  private static let generationLength = 1
  private static let nonceLength = 32

  /// The MAC input of a proof. It includes the sender's name to prevent reflection attacks.
  static func proofText(of name: PeerName) -> [UInt8] { Array("prove".utf8) + name.octets }

  /// The MAC input of a proof's confirmation.
  static func confirmationText(of name: PeerName) -> [UInt8] {
    Array("proven".utf8) + name.octets
  }

  /// Verifies the peer's password proof and confirms or rejects it.
  mutating func receiveProof(_ data: [UInt8], now: MeshInstant) -> [Effect]? {
    let lengths = Reauthentication.generationLength + Reauthentication.nonceLength
    guard data.count == lengths + Reauthentication.proofLength, data[0] == generation &+ 1 else {
      return nil
    }
    let isSimultaneous = pending != nil
    // The initiator's proof wins; the peer will answer ours.
    if isSimultaneous && isOutbound { return [] }
    // If the proofs crossed, the peer will ignore ours.
    pending = nil
    let isTried = proofs.take(now: now)
    let nonce = Array(data[Reauthentication.generationLength..<lengths])
    guard isTried, let known = known(nonce: nonce, proof: data[lengths...]) else {
      let refusal = Effect.send(Reauthentication.unknown, [data[0]])
      guard isSimultaneous else { return [refusal] }
      if isTried { return [refusal] + proveIfNeeded() }
      retryAt = now.advanced(by: Reauthentication.retryDelay)
      return [refusal]
    }
    // Adopt the peer's password and stop proposing ours.
    retryAt = nil
    let rekeyed = adopt(known, now: now)
    let proof = key.authenticator(of: Reauthentication.confirmationText(of: own))
    return [.send(Reauthentication.proven, [generation] + proof), rekeyed]
  }

  /// Handles the peer's confirmation of our password proof.
  mutating func receiveConfirmation(_ data: [UInt8], now: MeshInstant) -> [Effect]? {
    let length = Reauthentication.generationLength + Reauthentication.proofLength
    guard data.count == length, let pending, data[0] == pending.generation else { return nil }
    let expected = pending.candidate.authenticator(
      of: Reauthentication.confirmationText(of: remote))
    guard Reauthentication.isSame(expected, data[Reauthentication.generationLength...]) else {
      return nil
    }
    self.pending = nil
    // Our passwords may have changed in the meantime.
    return [adopt(pending, now: now)] + proveIfNeeded()
  }

  /// Handles the peer's reply that it does not know the password that we proved.
  mutating func receiveRefusal(_ data: [UInt8], now: MeshInstant) -> [Effect]? {
    guard let pending, data == [pending.generation] else { return nil }
    self.pending = nil
    // The primary password may have changed since.
    guard pending.password == ring.primary else { return proveIfNeeded() }
    if isProofWanted {
      retryAt = now.advanced(by: Reauthentication.retryDelay)
    }
    return []
  }

  /// Returns the local password that matches the peer's proof, with the derived key.
  private func known(nonce: [UInt8], proof: ArraySlice<UInt8>) -> Proof? {
    let text = Reauthentication.proofText(of: remote)
    var known: Proof?
    // Try all, so that timing does not reveal which one matched.
    for password in ring.all {
      let candidate = base.mixed(with: password, nonce: nonce)
      guard Reauthentication.isSame(candidate.authenticator(of: text), proof) else { continue }
      known = Proof(generation: generation &+ 1, password: password, candidate: candidate)
    }
    return known
  }

  private mutating func adopt(_ proof: Proof, now: MeshInstant) -> Effect {
    authentication = proof.password
    // A proof or a confirmation shows that the peer knows the password.
    shown = proof.password
    key = proof.candidate
    generation = proof.generation
    updateGracePeriod(now: now)
    return .rekeyed(key, generation: generation)
  }

  /// Compares in constant time.
  static func isSame(_ left: [UInt8], _ right: ArraySlice<UInt8>) -> Bool {
    guard left.count == right.count else { return false }
    return zip(left, right).reduce(0) { $0 | ($1.0 ^ $1.1) } == 0
  }
}
