// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Membership

/// Hosts 1 and 2 have started a cluster with a bootstrap token that has expired since.
@Suite struct BootstrapTokenTests {
  private var cluster: TestCluster
  private let expired: Token
  private let renewed: Token

  init() throws {
    var cluster = try TestCluster()
    let first = cluster.invite(Self.terms(expiry: cluster.now + 10))
    try cluster.enrol(first)
    try cluster.join(first, at: 1)
    cluster.now += 10
    renewed = cluster.invite(Self.terms(expiry: cluster.now + 10))
    expired = first
    self.cluster = cluster
  }

  private static func terms(expiry: Int) -> Ticket.Terms {
    Ticket.Terms(expiry: expiry, isReusable: true, isFounding: true)
  }

  private mutating func boot(_ token: Token) throws -> Int {
    let host = try cluster.enrol(token)
    cluster.awaitingRing.insert(host)
    return host
  }

  @Test(arguments: [false, true])
  mutating func hostsWithARenewedTokenJoin(meetEachOtherFirst: Bool) throws {
    let (one, other) = (try boot(renewed), try boot(renewed))
    if meetEachOtherFirst { #expect(cluster.meet(one, other) == nil) }
    try cluster.restart(one)
    #expect(cluster.meet(one, 1) == nil)
    #expect(cluster.meet(other, 2) == nil)
    #expect(cluster.meet(one, other) == nil)
    #expect(cluster.members(at: one) == [1, 2, one, other])
  }

  @Test mutating func aHostWithAnExpiredTokenAcceptsNobody() throws {
    let late = try boot(expired)
    for peer in [1, try boot(expired), try boot(renewed)] {
      #expect(cluster.meet(late, peer) == .cannotAdmit)
    }
  }

  @Test mutating func aHostThatStartedAClusterAloneOutlastsItsToken() throws {
    let (founder, newcomer) = (try cluster.enrol(expired), try boot(renewed))
    #expect(cluster.meet(founder, newcomer) == nil)
  }

  @Test mutating func membersRefuseAnExpiredTokenThatItsHolderIgnores() throws {
    let unused = cluster.invite(Self.terms(expiry: cluster.now))
    let newcomer = try boot(renewed)
    cluster.meet(newcomer, 1)
    let recentFounder = try cluster.enrol(renewed)
    try cluster.join(renewed, at: recentFounder)
    for token in [expired, unused] {
      let late = try cluster.enrol(token)
      for member in [0, 1, recentFounder] { #expect(cluster.meet(member, late) == .expired) }
      #expect(cluster.meet(newcomer, late) == .cannotAdmit)
    }
  }
}
