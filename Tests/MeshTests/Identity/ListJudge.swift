// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import Sealing

/// A judge for which a valid credential is a copy of the public key.
struct ListJudge: PeerJudge {
  static let removal = PeerRefusal(code: 7, reason: "the host was removed")

  var certified: [UInt8] = []
  var removed: [UInt8] = []
  var limitedHosts: Set<PeerName> = []
  var takenNames: Set<PeerName> = []

  func isOverName(_ refusal: PeerRefusal) -> Bool { refusal.code == 8 }

  func limitedNickname(of peer: PeerCredential) -> String? {
    limitedHosts.contains(peer.name) ? "vps" : nil
  }

  func refusal(of peer: PeerCredential, on occasion: JudgingOccasion) -> PeerRefusal? {
    if standing(of: peer.name) == .removed { return Self.removal }
    if takenNames.contains(peer.name) { return PeerRefusal(code: 8, reason: "the name is taken") }
    return peer.credential == peer.key ? nil : PeerRefusal(code: 1, reason: "wrong credential")
  }

  func standing(of name: PeerName) -> PeerStanding {
    let number = UInt8(truncatingIfNeeded: name.bits)
    return removed.contains(number) ? .removed : certified.contains(number) ? .certified : .unknown
  }

  /// Returns the identity of a host with this judge.
  func identity(_ number: UInt8) -> MeshIdentity {
    let key = KeyPair(privateKey: [UInt8](repeating: number, count: 32))
    return MeshIdentity(key: key, credential: key.publicKey, judge: self)
  }
}

extension MachineNetwork {
  func protection(of other: UInt8, at number: UInt8) -> PeerProtection? {
    hosts[number]?.machine.protection[Self.name(other)]
  }

  /// The refusals that a host has received.
  func refusals(of number: UInt8) -> [PeerRefusal] {
    (hosts[number]?.outcomes ?? []).compactMap {
      if case .refusedBy(_, let refusal) = $0 { refusal } else { nil }
    }
  }
}
