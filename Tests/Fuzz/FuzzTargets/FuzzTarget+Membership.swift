// SPDX-License-Identifier: Apache-2.0

import Inet
import Membership
import Sealing
import TestSupport

extension FuzzTarget {
  /// A member, a newcomer that the corpus has valid credentials for, and a host without any.
  private static let membershipHosts: [Enrolment] = {
    var random = SeededGenerator(seed: 1)
    let root = RootKey(settings: ClusterSettings(), random: &random)
    return (1...3).compactMap { (number: UInt64) in
      let token = root.invite(Ticket.Terms(isFounding: number == 1), random: &random)
      return (try? HostKeys(file: HostKeys.generate(random: &random))).map {
        Enrolment(token: token, name: PeerName(bits: number), nickname: "h\(number - 1)", keys: $0)
      }
    }
  }()

  /// Parses the input as text, and as a payload, which bypasses the checksum.
  static func token(_ bytes: [UInt8]) throws {
    _ = try? RootKey(text: bytes)
    _ = try? HostKeys(file: bytes)
    guard let token = (try? Token(text: bytes)) ?? (try? Token(payload: bytes)) else { return }
    let again = try? Token(text: Array(token.text.utf8))
    try hold(again?.text == token.text, "a token survives encoding")
    let hasLineBreak = token.settings.values.values.contains { $0.contains(where: \.isNewline) }
    try hold(!hasLineBreak, "a setting is one line")
  }

  /// Takes the input as a credential and as gossip.
  static func certificate(_ bytes: [UInt8]) throws {
    let (judge, stranger) = (membershipHosts[0], membershipHosts[2].host)
    for host in [membershipHosts[1].host, stranger] {
      let verdict = try? judge.judge(
        name: host.name, key: host.handshakeKey, credential: bytes, now: 0)
      try hold(verdict == nil || host != stranger, "a host without a certificate is refused")
    }
    _ = try? RosterMessage(bytes: bytes)
    guard let bundle = try? RecordBundle(bytes: bytes) else { return }
    try hold(bundle.bytes == bytes, "records have one encoding")
    var roster = judge.roster
    roster.merge(bundle.records)
    try hold(!roster.isMember(stranger), "a host without a certificate is no member")
    let copy = Roster(roster.bundle)
    try hold(
      copy.digest == roster.digest && copy.members == roster.members, "a roster survives storage")
  }
}
