// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing
import TestSupport

@testable import Membership

/// A root key and enrolled hosts, which meet and exchange records only when told to.
struct TestCluster {
  var random: SeededGenerator
  var root: RootKey
  /// Host 0 has created the cluster.
  var hosts: [Enrolment] = []
  /// The hosts that have no address ring yet.
  var awaitingRing: Set<Int> = []
  /// The ephemeral members that are unreachable.
  var absent: Set<PeerName> = []
  var now = 1_000_000

  init(seed: UInt64 = testSeed()) throws {
    random = SeededGenerator(seed: seed)
    root = RootKey(settings: ClusterSettings(["ipam.range": "\"10.9.0.0/16\""]), random: &random)
    try enrol(invite(Ticket.Terms(isFounding: true)))
  }

  mutating func invite(_ terms: Ticket.Terms = Ticket.Terms()) -> Token {
    root.invite(terms, random: &random)
  }

  @discardableResult
  mutating func enrol(_ token: Token, name: PeerName? = nil) throws -> Int {
    let keys = try HostKeys(file: HostKeys.generate(random: &random))
    let name = name ?? PeerName(bits: UInt64(hosts.count + 1))
    hosts.append(Enrolment(token: token, name: name, nickname: "h\(hosts.count)", keys: keys))
    return hosts.count - 1
  }

  /// Enrols a host and lets it meet `member`.
  @discardableResult
  mutating func join(_ token: Token? = nil, at member: Int = 0) throws -> Refusal.Cause? {
    meet(member, try enrol(token ?? invite()))
  }

  func judge(_ peer: Int, by judge: Int) throws(Refusal) -> Enrolment.Verdict {
    try hosts[judge].judge(
      name: hosts[peer].host.name, key: hosts[peer].keys.handshake.publicKey,
      credential: hosts[peer].credential(lengthMax: 8192), now: now,
      awaitsRing: awaitingRing.contains(judge), absent: absent)
  }

  /// A handshake and, if both hosts accept, an exchange of rosters.
  @discardableResult
  mutating func meet(_ one: Int, _ other: Int) -> Refusal.Cause? {
    do {
      let verdicts = [(one, try judge(other, by: one)), (other, try judge(one, by: other))]
      for case (let index, .newcomer(let records)) in verdicts { _ = hosts[index].admit(records) }
    } catch {
      return error.cause
    }
    for (from, to) in [(one, other), (other, one)] {
      let records = hosts[from].roster.bundle.records
      hosts[to].roster.merge(records)
    }
    return nil
  }

  @discardableResult
  mutating func remove(_ index: Int, at member: Int = 0) -> RootKey.Change {
    let change = root.remove([hosts[index].host], from: hosts[member].roster)
    hosts[member].roster.merge(change.records)
    return change
  }

  mutating func withdraw(_ token: Token, at member: Int = 0) {
    let records = root.withdraw(token.ticket, in: hosts[member].roster)
    hosts[member].roster.merge(records)
  }

  mutating func replaceRoot(at member: Int, removing: [Int] = [], isRosterComplete: Bool = true) {
    let (next, change) = root.replace(
      in: hosts[member].roster, removing: Set(removing.map { hosts[$0].host }),
      holder: hosts[member].host, keepsLateRemovals: !isRosterComplete, random: &random)
    root = next
    hosts[member].roster.merge(change.records)
  }

  mutating func restart(_ index: Int) throws {
    let limited: [UInt8]? = hosts[index].limitedFile
    let ephemeral: [UInt8]? = hosts[index].ephemeralFile
    hosts[index] = try Enrolment(file: hosts[index].file, keys: hosts[index].keys)
    if let limited { try hosts[index].merge(limitedFile: limited) }
    if let ephemeral { try hosts[index].merge(ephemeralFile: ephemeral) }
  }

  func members(at index: Int) -> [Int] {
    hosts.indices.filter { hosts[index].roster.isMember(hosts[$0].host) }
  }
}
