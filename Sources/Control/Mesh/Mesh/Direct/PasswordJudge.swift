// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

/// Accepts a Noise key whose credential proves knowledge of a mesh password.
///
/// Direct paths use the Noise handshake also in a mesh without certificates. The credential is then
/// a MAC that binds the host's name and public key to the password, so no other host can reuse it.
struct PasswordJudge: PeerJudge {
  let passwords: PasswordRing

  func identity(of name: PeerName, key: KeyPair) -> MeshIdentity {
    let proof: [UInt8]? = Self.proof(of: passwords.primary, name: name, key: key.publicKey)
    return MeshIdentity(key: key, credential: proof ?? [], judge: self)
  }

  func refusal(of peer: PeerCredential, on occasion: JudgingOccasion) -> PeerRefusal? {
    let proofs: [[UInt8]] = passwords.all.compactMap {
      Self.proof(of: $0, name: peer.name, key: peer.key)
    }
    return proofs.contains { Reauthentication.isSame($0, peer.credential[...]) }
      ? nil : PeerRefusal(code: 0, reason: "the two hosts have different passwords")
  }

  func standing(of name: PeerName) -> PeerStanding { .unknown }

  private static func proof(of password: Password, name: PeerName, key: [UInt8]) -> [UInt8]? {
    SessionKey(bytes: key)?.mixed(with: password, nonce: name.octets)
      .authenticator(of: Array("weft paths".utf8))
  }
}
