// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import Sealing
import TestSupport
import Testing

@testable import Membership

/// Hosts 0 and 1 are full members, and host 1 has admitted the limited host 2.
@Suite struct LimitedHostTests {
  enum Change: CaseIterable {
    case removeAdmitter, withdraw, replaceRoot, restart, loseLimitedFile
  }

  private static let web = Grant.Network(
    name: "web", subnet: read("10.9.1.0/24"), block: read("10.9.1.224/28"), created: 5)

  private var cluster: TestCluster
  private let token: Token
  private let id: Grant.ID
  private var vps: Enrolment { cluster.hosts[2] }

  init() throws {
    var cluster = try TestCluster()
    try cluster.join()
    token = cluster.inviteLimited()
    try cluster.join(token, at: 1)
    cluster.meet(0, 1)
    id = try #require(cluster.hosts[2].host.grant)
    cluster.hosts[0].grant([Self.web], as: id, now: 7)
    self.cluster = cluster
  }

  @Test(arguments: Change.allCases, Change.allCases)
  mutating func noChangeMakesItAFullMember(first: Change, second: Change) throws {
    for change in [first, second] {
      switch change {
      case .removeAdmitter: cluster.remove(1)
      case .withdraw: cluster.withdraw(token)
      case .replaceRoot: cluster.replaceRoot(at: 0)
      case .restart: try cluster.restart(0)
      case .loseLimitedFile:
        cluster.hosts[0] = try Enrolment(file: cluster.hosts[0].file, keys: cluster.hosts[0].keys)
      }
    }
    let seen: HostIdentity? = cluster.hosts[0].limitedHost(
      name: vps.host.name, key: vps.host.handshakeKey, credential: vps.credential(lengthMax: 8192))
    #expect(seen == vps.host && seen?.nickname == "vps")
    let refusal: Refusal.Cause? = cluster.meet(0, 2)
    #expect(!cluster.hosts[0].roster.permanentMembers.contains { $0.name == vps.host.name })
    guard ![first, second].contains(.loseLimitedFile) else { return }
    #expect(refusal == nil && cluster.hosts[0].grants[id]?.networks == [Self.web])
  }

  @Test mutating func aRemovalEmptiesTheGrantAndOutlastsABackupAndANewRoot() throws {
    let backup: [UInt8] = try #require(cluster.hosts[0].limitedFile)
    cluster.remove(2)
    cluster.replaceRoot(at: 0)
    try cluster.restart(0)
    try cluster.hosts[0].merge(limitedFile: backup)
    #expect(cluster.meet(0, 2) == .removed)
    #expect(cluster.hosts[0].grants.isEmpty && cluster.members(at: 0) == [0, 1])
  }

  @Test mutating func aTicketCertifiesOnlyWhatTheInviterChose() throws {
    let (limited, full) = (cluster.inviteLimited(), cluster.invite())
    let own: Grant.ID? = limited.ticket.terms.limit?.grant
    let keys = try HostKeys(file: HostKeys.generate(random: &cluster.random))
    func isAccepted(_ token: Token, _ nickname: String, _ grant: Grant.ID?) -> Bool {
      let host = HostIdentity(name: PeerName(bits: 9), nickname: nickname, keys: keys, grant: grant)
      let records = token.roster.bundle.records + [SignedRecord(.certificate(host), by: token.key)]
      let verdict = try? cluster.hosts[0].judge(
        name: host.name, key: host.handshakeKey,
        credential: RecordBundle(cluster: cluster.root.cluster, records: records).bytes, now: 0)
      return verdict != nil
    }
    #expect(isAccepted(limited, "vps", own))
    #expect(!isAccepted(limited, "vps", nil) && !isAccepted(limited, "db", own))
    #expect(!isAccepted(limited, "vps", id) && !isAccepted(full, "vps", id))
  }

  @Test mutating func itAdmitsNobodyAndNoTokenVouchesForIt() throws {
    let invitation: Token = cluster.invite()
    try cluster.join(invitation, at: 2)
    let certificate: SignedRecord = cluster.hosts[3].application
    let admissions: [SignedRecord] = [false, true].map {
      SignedRecord(.admission(certificate.id, isLimited: $0), by: vps.keys.signing)
    }
    cluster.hosts[0].roster.merge(invitation.roster.bundle.records + [certificate] + admissions)
    #expect(cluster.members(at: 0) == [0, 1, 2] && cluster.members(at: 2) == [0, 1, 2])
    #expect(!Contact(vps.host, address: "192.0.2.1").accepts(vps.host.handshakeKey))
  }

  @Test mutating func itYieldsItsNameToAFullMemberOfAnotherPartition() throws {
    try cluster.enrol(cluster.inviteLimited(), name: PeerName(bits: 9))
    try cluster.enrol(cluster.invite(), name: PeerName(bits: 9))
    for (one, other) in [(0, 3), (1, 4), (0, 1)] { #expect(cluster.meet(one, other) == nil) }
    for member in 0...1 {
      try cluster.restart(member)
      #expect(cluster.meet(member, 3) == .nameTaken)
      #expect(cluster.meet(member, 4) == nil)
      #expect(cluster.hosts[member].roster.limitedNames == [vps.host.name])
    }
  }

  @Test mutating func aMemberThatMissedANewRootAdmitsNoLimitedHostUnderIt() throws {
    cluster.replaceRoot(at: 0)
    try cluster.enrol(cluster.inviteLimited(), name: cluster.hosts[0].host.name)
    // The newcomer shows the judge's new certificate, and hides that of its namesake.
    let (judge, new) = (cluster.hosts[1], cluster.hosts[3])
    var records: [SignedRecord] = new.roster.bundle.records + [new.application]
    records += cluster.hosts[0].roster.chain(of: judge.host)
    let refusal = #expect(throws: Refusal.self) {
      try judge.judge(
        name: new.host.name, key: new.host.handshakeKey,
        credential: RecordBundle(cluster: judge.roster.cluster, records: records).bytes, now: 0)
    }
    #expect(refusal?.reason.contains("the new root key") == true)
  }

  @Test mutating func concurrentGrantsConverge() {
    cluster.hosts[1].grant([], as: id, now: 7)
    let written: [[Grant]] = cluster.hosts.map(\.sortedGrants)
    for member in 0...1 { cluster.hosts[member].merge(written[1 - member], now: 7) }
    #expect(Set(cluster.hosts[0...1].map { $0.digest(with: $0.roster.bundle) }).count == 1)
    cluster.hosts[0].grant([Self.web], as: id, now: 1)
    cluster.hosts[0].merge(written[1], now: 7)
    #expect(cluster.hosts[0].grants[id]?.networks == [Self.web], "a slow clock loses no change")
  }

  @Test mutating func theMembershipFileHasOnlyTheTagsOfOlderVersions() throws {
    cluster.remove(2)
    let member: Enrolment = cluster.hosts[0]
    let limited: [SignedRecord] = member.roster.bundle.records.filter { $0.bytes[0] > 6 }
    #expect(Set(limited.map { $0.bytes[0] }) == [0x12, 0x13, 0x14, 0x16])
    for record in limited {
      #expect(!member.file.contains(record.bytes))
    }
    #expect([member.file, vps.file].map(Enrolment.kind) == [.permanent, .limited])
  }

  @Test(arguments: [1])
  func theStoredFilesOfAMemberStayReadable(regressionSeed: UInt64) throws {
    func file(_ name: String) throws -> [UInt8] {
      let folder: URL = URL(filePath: #filePath).deletingLastPathComponent()
      return Array(try Data(contentsOf: folder.appending(path: "../Fixtures/limited/\(name)")))
    }
    // The files are those of host 0 with this seed.
    let keys: HostKeys = try TestCluster(seed: regressionSeed).hosts[0].keys
    var member = try Enrolment(file: file("membership"), keys: keys)
    let limited: [UInt8] = try file("limited")
    try member.merge(limitedFile: limited)
    #expect(member.roster.limitedNames == [PeerName(bits: 3)])
    #expect(member.sortedGrants.map(\.networks) == [[Self.web]] && member.limitedFile == limited)
    #expect(throws: MembershipError.self) { try member.merge(limitedFile: limited.dropLast()) }
  }
}

extension TestCluster {
  fileprivate mutating func inviteLimited() -> Token {
    invite(
      RootKey.terms(limiting: "vps", expiry: nil, note: "", in: hosts[0].roster, random: &random))
  }
}
