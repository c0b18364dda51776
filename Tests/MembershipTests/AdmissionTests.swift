// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing
import TestSupport
import Testing

@testable import Membership

@Suite struct AdmissionTests {
  @Test func anyMemberAdmitsANewcomerOnce() throws {
    var cluster = try TestCluster()
    try cluster.join()
    let token = cluster.invite()
    #expect(try cluster.join(token, at: 1) == nil)
    #expect(try cluster.join(token, at: 1) == .used)
    #expect(cluster.meet(0, 2) == nil)
    #expect(cluster.members(at: 0) == [0, 1, 2])
    #expect(cluster.hosts[2].file.firstRange(of: token.key.exportSeed()) == nil)
  }

  @Test func clocksDecideAboutNewcomersOnly() throws {
    var cluster = try TestCluster()
    try cluster.join()
    let token = cluster.invite(Ticket.Terms(expiry: cluster.now + 1, isReusable: true))
    #expect(try cluster.join(token) == nil)
    cluster.now += 1
    #expect(try cluster.join(token) == .expired)
    cluster.now = 1 << 33
    #expect(cluster.meet(1, 2) == nil)
  }

  @Test(arguments: [false, true])
  func aWithdrawnInvitationKeepsItsHostsAndAdmitsNoMore(isFounding: Bool) throws {
    var cluster = try TestCluster()
    let token = cluster.invite(Ticket.Terms(isReusable: true, isFounding: isFounding))
    try cluster.join(token)
    cluster.withdraw(token)
    #expect(try cluster.join(token) == .withdrawn)
    #expect(cluster.members(at: 0) == [0, 1])
  }

  @Test(arguments: [false, true])
  func onlyFoundersJoinWithoutAMember(isFounding: Bool) throws {
    var cluster = try TestCluster()
    let token = cluster.invite(Ticket.Terms(isReusable: true, isFounding: isFounding))
    try cluster.enrol(token)
    #expect(try cluster.join(token, at: 1) == (isFounding ? nil : .cannotAdmit))
  }

  @Test func aWithdrawnBootstrapTokenDoesNotEnterThroughAJoiningHost() throws {
    var cluster = try TestCluster()
    let token = cluster.invite(Ticket.Terms(isReusable: true, isFounding: true))
    try cluster.join(token)
    cluster.withdraw(token)
    let joining = try cluster.enrol(cluster.invite())
    #expect(try cluster.join(token, at: joining) == nil)
    #expect(cluster.meet(0, joining) == nil)
    #expect(cluster.meet(0, 1) == nil)
    for member in 0...joining {
      #expect(cluster.members(at: member) == [0, 1, joining])
      #expect(cluster.meet(member, 3) == .withdrawn)
    }
  }

  @Test func usersOfAWithdrawnBootstrapTokenNeedConfirmationOnce() throws {
    var cluster = try TestCluster()
    let token = cluster.invite(Ticket.Terms(isReusable: true, isFounding: true))
    for _ in 1...3 { try cluster.join(token) }
    cluster.withdraw(token)
    let changes = [cluster.remove(1), cluster.remove(2)]
    #expect(changes.map(\.recertified.count) == [2, 0])
  }

  @Test func aNewRootForgetsTheCertificatesOfAClosedInvitation() throws {
    var cluster = try TestCluster()
    let token = cluster.invite(Ticket.Terms(isReusable: true))
    try cluster.join(token)
    try cluster.join()
    cluster.remove(1)
    for _ in 0..<5 { try cluster.join(token, at: 2) }
    cluster.meet(0, 2)
    #expect(cluster.hosts[0].roster.hosts.count == 8)
    cluster.replaceRoot(at: 0)
    #expect(cluster.hosts[0].roster.hosts.count == 3)
    #expect(cluster.meet(0, 1) == .removed)
    #expect(cluster.meet(0, 3) == .rootReplaced)
  }

  @Test func otherClustersAndTakenNamesAreRefused() throws {
    var (cluster, other) = (try TestCluster(), try TestCluster(seed: testSeed(2)))
    #expect(try cluster.join(other.invite()) == .otherCluster)
    let twin = try cluster.enrol(cluster.invite(), name: cluster.hosts[0].host.name)
    #expect(cluster.meet(0, twin) == .nameTaken)
    let refusal = #expect(throws: Refusal.self) {
      try Enrolment.checkName(of: cluster.hosts[twin].host, in: cluster.hosts[0].roster)
    }
    #expect(refusal?.reason.contains("/etc/machine-id") == true)
  }

  @Test func aCredentialIsBoundToItsNameItsKeyAndEveryByte() throws {
    var cluster = try TestCluster()
    try cluster.enrol(cluster.invite())
    let (host, credential) = (cluster.hosts[1].host, cluster.hosts[1].credential(lengthMax: 8192))
    func accepts(_ name: PeerName, _ key: [UInt8], _ credential: [UInt8]) -> Bool {
      (try? cluster.hosts[0].judge(name: name, key: key, credential: credential, now: 0)) != nil
    }
    #expect(accepts(host.name, host.handshakeKey, credential))
    #expect(!accepts(PeerName(bits: 99), host.handshakeKey, credential))
    #expect(!accepts(host.name, host.signingKey, credential))
    for index in credential.indices {
      var changed = credential
      changed[index] ^= 1
      #expect(!accepts(host.name, host.handshakeKey, changed), "byte \(index)")
    }
  }

  @Test func membersAndTicketsCannotActAsTheRoot() throws {
    var cluster = try TestCluster()
    let token = cluster.invite()
    try cluster.join(token)
    for key in [token.key, cluster.hosts[1].keys.signing] {
      let statements: [Statement] = [
        .removal(cluster.hosts[0].host, tickets: []), .withdrawal(ticket: token.ticket.key),
        .ticket(Ticket(key: key.publicKey, terms: Ticket.Terms(isFounding: true))),
        .succession(root: key.publicKey, holder: nil),
      ]
      let added = cluster.hosts[0].roster.merge(statements.map { SignedRecord($0, by: key) })
      #expect(added.isEmpty)
    }
  }

  @Test func aRemovalVoidsHostsThatJoinedWithItsTokenDuringAPartition() throws {
    var cluster = try TestCluster()
    let token = cluster.invite(Ticket.Terms(isReusable: true))
    try cluster.join(token)
    try cluster.join(token)
    try cluster.join(at: 1)
    cluster.meet(0, 3)
    let change = cluster.remove(1)
    #expect(change.recertified == [cluster.hosts[2].host, cluster.hosts[3].host])
    #expect(try cluster.join(token, at: 3) == nil)
    #expect(cluster.meet(0, 3) == nil)
    try cluster.restart(3)
    #expect(cluster.members(at: 3) == [0, 2, 3])
    #expect(cluster.meet(3, 1) == .removed)
    #expect(cluster.meet(3, 4) == .closed)
    #expect(try cluster.join(token, at: 3) == .closed)
  }

  @Test func aRemovedHostCannotVouchForAnExpiredToken() throws {
    var cluster = try TestCluster()
    try cluster.join()
    cluster.remove(1)
    #expect(try cluster.join(cluster.invite(Ticket.Terms(expiry: cluster.now + 1)), at: 1) == nil)
    cluster.now += 1
    #expect(cluster.meet(0, 2) == .expired)
  }

  @Test(arguments: [false, true])
  func aMemberCannotTakeAnotherNameWithItsOldToken(isReusable: Bool) throws {
    var cluster = try TestCluster()
    let token = cluster.invite(Ticket.Terms(isReusable: isReusable))
    try cluster.join(token)
    try cluster.join()
    try cluster.enrol(token, name: cluster.hosts[2].host.name)
    let forgery = cluster.hosts[3].application
    _ = cluster.hosts[1].admit([forgery])
    cluster.hosts[3].roster = cluster.hosts[1].roster
    #expect(cluster.meet(0, 3) == .nameTaken)
    cluster.meet(0, 1)
    for _ in 0..<2 {
      #expect(cluster.meet(0, 3) == .nameTaken)
      #expect(cluster.meet(0, 2) == nil)
      try cluster.restart(0)
    }
  }

  @Test func aHandshakeYieldsTheRecordsOfAnUnknownMember() throws {
    var cluster = try TestCluster()
    try cluster.enrol(cluster.invite(Ticket.Terms(isReusable: true, isFounding: true)))
    if case .member(let records) = try cluster.judge(1, by: 0) {
      cluster.hosts[0].roster.merge(records)
    }
    #expect(cluster.members(at: 0) == [0, 1])
  }

  @Test func aDependantWithAnExpiredInvitationNeedsConfirmation() throws {
    var cluster = try TestCluster()
    try cluster.join()
    try cluster.join(cluster.invite(Ticket.Terms(expiry: cluster.now + 1)), at: 1)
    cluster.meet(0, 1)
    cluster.now += 1
    let change = cluster.remove(1)
    #expect(change.recertified == [cluster.hosts[2].host])
  }

  @Test func aRemovedNameReturnsWithANewInvitation() throws {
    var cluster = try TestCluster()
    try cluster.join()
    cluster.remove(1)
    let name = cluster.hosts[1].host.name
    #expect(cluster.hosts[0].roster.isRevoked(name))
    try cluster.enrol(cluster.invite(), name: name)
    #expect(cluster.meet(0, 2) == nil)
    #expect(!cluster.hosts[0].roster.isRevoked(name))
    #expect(cluster.meet(0, 1) == .removed)
  }

  @Test func aReplacedRootHasNoPower() throws {
    var cluster = try TestCluster()
    try cluster.join()
    try cluster.join(at: 1)
    #expect(cluster.hosts[1].roster.rootHolder == cluster.hosts[0].host)
    let old = cluster.root
    cluster.replaceRoot(at: 1, removing: [0])
    #expect(cluster.meet(2, 1) == nil)
    try cluster.restart(2)
    #expect(try cluster.join(at: 2) == nil)
    #expect(throws: MembershipError.self) { try old.check(against: cluster.hosts[2].roster) }
    cluster.root = old
    #expect(try cluster.join(at: 2) == .rootReplaced)
    cluster.replaceRoot(at: 0)
    let fork = cluster.hosts[0].roster.bundle.records
    cluster.hosts[2].roster.merge(fork)
    #expect(cluster.hosts[2].roster.hasSeenFork)
    #expect(cluster.members(at: 2) == [1, 2, 3])
    #expect(cluster.meet(2, 0) == .removed)
  }

  @Test func aRemovalOutlastsAReplacementOnTheOtherSideOfAPartition() throws {
    var cluster = try TestCluster()
    for _ in 1...3 { try cluster.join() }
    for host in 1...3 { cluster.meet(0, host) }
    let old = cluster.root
    cluster.remove(2)
    cluster.replaceRoot(at: 1, isRosterComplete: false)
    cluster.meet(0, 1)
    try cluster.restart(1)
    #expect(cluster.meet(1, 2) == .removed)
    #expect(cluster.hosts[1].roster.removedLate == [cluster.hosts[2].host])
    cluster.remove(2, at: 1)
    #expect(cluster.hosts[1].roster.removedLate.isEmpty && cluster.members(at: 1) == [0, 1, 3])

    cluster.replaceRoot(at: 1)
    let late = old.remove([cluster.hosts[3].host], from: cluster.hosts[3].roster)
    cluster.hosts[1].roster.merge(late.records)
    #expect(cluster.members(at: 1) == [0, 1, 3])
  }

  @Test func aCompleteReplacementEndsTheReportOfAFork() throws {
    var cluster = try TestCluster()
    try cluster.join()
    let old = cluster.root
    cluster.replaceRoot(at: 1, isRosterComplete: false)
    cluster.root = old
    cluster.replaceRoot(at: 0, isRosterComplete: false)
    let fork = cluster.hosts[1].roster.bundle.records
    cluster.hosts[0].roster.merge(fork)
    #expect(cluster.hosts[0].roster.hasSeenFork)
    cluster.replaceRoot(at: 0)
    #expect(!cluster.hosts[0].roster.hasSeenFork)
  }

  @Test func eachHostCanAdmitTheNextBeyondTheLengthOfACredential() throws {
    var cluster = try TestCluster()
    for member in 0..<24 {
      let contact = Contact(cluster.hosts[member].host, address: "192.0.2.1:6783")
      let token = cluster.root.invite(Ticket.Terms(), contacts: [contact], random: &cluster.random)
      #expect(try cluster.join(token, at: member) == nil)
    }
    #expect(cluster.members(at: 24).count == 25)
  }
}
