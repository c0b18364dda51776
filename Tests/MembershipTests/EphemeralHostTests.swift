// SPDX-License-Identifier: Apache-2.0

import Inet
import TestSupport
import Testing

@testable import Membership

/// Host 0 is permanent, and host 1 ephemeral.
@Suite struct EphemeralHostTests {
  private var cluster: TestCluster
  private let token: Token

  init() throws {
    cluster = try TestCluster()
    token = cluster.invite(Ticket.Terms(expiry: cluster.now + 100, isReusable: true, term: 600))
    try cluster.join(token)
  }

  private mutating func retire(_ index: Int) {
    let host: HostIdentity = cluster.hosts[index].host
    cluster.hosts[0].roster.forget([host])
  }

  @Test mutating func retiredHostsLeaveNoRecordAndMayReturn() throws {
    retire(1)
    let file: [UInt8]? = cluster.hosts[0].ephemeralFile
    for index in 2...20 {
      #expect(try cluster.join(token) == nil)
      retire(index)
    }
    retire(0)
    #expect(cluster.hosts[0].ephemeralFile == file && cluster.hosts[0].roster.revokedNames.isEmpty)
    #expect(cluster.meet(0, 1) == nil)
    #expect(cluster.members(at: 0) == [0, 1])
  }

  @Test(arguments: [Refusal.Cause.expired, .withdrawn, .closed, .rootReplaced])
  mutating func theEndOfATicketKeepsOutOnlyRetiredHosts(cause: Refusal.Cause) throws {
    try cluster.join(token)
    switch cause {
    case .expired: cluster.now += 100
    case .withdrawn: cluster.withdraw(token)
    case .closed: cluster.remove(2)
    default: cluster.replaceRoot(at: 0)
    }
    #expect(cluster.meet(0, 1) == nil)
    retire(1)
    #expect(cluster.meet(0, 1) == cause)
  }

  @Test(arguments: [false, true], [false, true])
  mutating func aHostReturnsWithTheNextToken(isRetired: Bool, hasNewRoot: Bool) throws {
    if hasNewRoot { cluster.replaceRoot(at: 0) } else { cluster.withdraw(token) }
    if isRetired { retire(1) }
    let next: Token = cluster.invite(Ticket.Terms(isReusable: true, term: 600))
    cluster.hosts[1] = try #require(cluster.hosts[1].renewed(with: next, now: cluster.now))
    try cluster.restart(1)
    #expect(cluster.meet(0, 1) == nil)
    #expect(cluster.members(at: 0) == [0, 1] && cluster.members(at: 1) == [0, 1])
  }

  @Test mutating func onlyAnotherOpenEphemeralTokenRenewsAHostThatIsNotRemoved() throws {
    var other = try TestCluster(seed: testSeed() &+ 1)
    let terms = Ticket.Terms(isReusable: true, term: 600)
    let expired: Token = cluster.invite(Ticket.Terms(expiry: 1, term: 600))
    for unfit in [token, expired, cluster.invite(), other.invite(terms)] {
      #expect(cluster.hosts[1].renewed(with: unfit, now: cluster.now) == nil)
    }
    cluster.remove(1)
    let next: Token = cluster.invite(terms)
    #expect(cluster.hosts[0].renewed(with: next, now: cluster.now) == nil)
    cluster.hosts[1] = try #require(cluster.hosts[1].renewed(with: next, now: cluster.now))
    #expect(cluster.meet(0, 1) == .removed)
  }

  @Test mutating func aRemovalAppliesToAHostThatHasChangedItsTokenMeanwhile() throws {
    let removal = cluster.root.remove([cluster.hosts[1].host], from: cluster.hosts[0].roster)
    let next: Token = cluster.invite(Ticket.Terms(isReusable: true, term: 600))
    cluster.hosts[1] = try #require(cluster.hosts[1].renewed(with: next, now: cluster.now))
    #expect(cluster.meet(0, 1) == nil)
    cluster.hosts[0].roster.merge(removal.records)
    #expect(cluster.members(at: 0) == [0])
    #expect(cluster.meet(0, 1) == .removed)
  }

  @Test mutating func aRemovalIsNeverForgotten() throws {
    cluster.remove(1)
    retire(1)
    cluster.replaceRoot(at: 0)
    try cluster.restart(0)
    #expect(cluster.meet(0, 1) == .removed)
  }

  @Test mutating func anEphemeralHostAdmitsNobody() throws {
    #expect(try cluster.join(at: 1) == .cannotAdmit)
    #expect(try cluster.join(token, at: 1) == .cannotAdmit)
    let application: SignedRecord = cluster.hosts[3].application
    let admission = SignedRecord(
      .ephemeralAdmission(application.id, generation: 1), by: cluster.hosts[1].keys.signing)
    cluster.hosts[0].roster.merge([application, admission])
    #expect(cluster.members(at: 0) == [0, 1])
  }

  @Test mutating func aTicketCertifiesOnlyItsOwnTerm() {
    for tenure in [nil, Tenure(seconds: 601, ticket: token.ticket.key)] {
      let host = HostIdentity(
        name: PeerName(bits: 9), nickname: "h", keys: cluster.hosts[1].keys, tenure: tenure)
      let added = cluster.hosts[0].roster.merge([SignedRecord(.certificate(host), by: token.key)])
      #expect(added.isEmpty)
    }
  }

  @Test mutating func aNewKeyTakesOnlyTheNameOfAnAbsentHostWithItsTicket() throws {
    let names: [PeerName] = cluster.hosts.map(\.host.name)
    let heir: Int = try cluster.enrol(token, name: names[1])
    let other: Token = cluster.invite(Ticket.Terms(isReusable: true, term: 600))
    let refused = [
      try cluster.enrol(other, name: names[1]), try cluster.enrol(token, name: names[0]),
    ]
    #expect(cluster.meet(0, heir) == .nameTaken)
    cluster.absent = Set(names)
    for index in refused { #expect(cluster.meet(0, index) == .nameTaken) }
    #expect(cluster.meet(0, heir) == nil)
    cluster.absent = []
    retire(1)
    let stale: [SignedRecord] = cluster.hosts[1].roster.bundle.records
    cluster.hosts[0].roster.merge(stale)
    #expect(cluster.members(at: 0) == [0, heir])
    #expect(cluster.meet(0, 1) == .nameTaken)
  }

  @Test(arguments: [0, 1]) mutating func onlyTheOwnFileHasTheNewTags(index: Int) throws {
    let host: Enrolment = cluster.hosts[index]
    #expect(try !Enrolment(file: host.file, keys: host.keys).roster.bundle.hasEphemeralTags)
    try cluster.restart(index)
    #expect(cluster.members(at: index) == [0, 1] && cluster.hosts[index].hasJoined)
  }

  @Test mutating func aFarewellCountsOnlyForOneRunOfItsEphemeralSigner() throws {
    try cluster.join(token)
    for host in cluster.hosts {
      var signers: [HostIdentity] = []
      if case .farewell(_, let signature) = try RosterMessage(bytes: host.farewell(uid: .max).bytes)
      {
        #expect(
          cluster.hosts[0].signer(ofFarewell: signature, named: host.host.name, uid: 1) == nil)
        signers = cluster.hosts.compactMap {
          cluster.hosts[0].signer(ofFarewell: signature, named: $0.host.name, uid: .max)
        }
      }
      #expect(signers == (host.host.isEphemeral ? [host.host] : []))
    }
  }

  @Test mutating func pinsFollowRemovalsAndPutNoHostOutOfSync() throws {
    try cluster.join()
    let digest: [UInt8] = cluster.hosts[0].roster.bundle.decisive.digest
    let pins: SignedRecord = cluster.root.pin(token.ticket, to: [cluster.hosts[2].host])
    cluster.hosts[0].roster.merge([pins])
    try cluster.restart(0)
    #expect(cluster.hosts[0].roster.bundle.decisive.digest == digest)
    #expect(cluster.hosts[0].roster.pinnedMembers(of: token.ticket)?.count == 1)
    cluster.remove(2)
    #expect(cluster.hosts[0].roster.pinnedMembers(of: token.ticket) == [])
  }
}
