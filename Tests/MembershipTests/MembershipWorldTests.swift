// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@testable import Membership

/// Random joins, removals, root replacements, partitions and restarts. Removed hosts keep running
/// and enrol new hosts with their tokens.
@Suite struct MembershipWorldTests {
  @Test func allMembersAgreeOnceThePartitionsHeal() throws {
    let seeds = worldSeeds(ProcessInfo.processInfo.environment["WEFT_SOAK"] == "1" ? 1000 : 30)
    for seed in seeds {
      var world = World(cluster: try TestCluster(seed: seed))
      for _ in 0..<40 { try world.step() }
      world.heal()
      world.check("\(repeatCommand("MembershipWorldTests", world: seed))")
    }
  }

  private struct World {
    var cluster: TestCluster
    /// The member on which the operator works.
    var console = 0
    var cutOff: Set<Int> = []
    var tokens: [Int: Token] = [:]
    /// The removed hosts and the hosts that they have enrolled since.
    var banned: Set<Int> = []
    /// The hosts that the operator has seen as members.
    var confirmed: Set<Int> = []

    mutating func pick(_ hosts: some Sequence<Int>) -> Int? {
      hosts.sorted().randomElement(using: &cluster.random)
    }

    mutating func step() throws {
      let one = pick(cluster.hosts.indices) ?? 0
      let others = cluster.members(at: console).filter { $0 != console }
      confirmed.formUnion(others)
      cluster.now += 1
      switch cluster.random.number(below: 20) {
      case 0...4:
        let isReusable = cluster.random.number(below: 2) == 0
        let terms = Ticket.Terms(expiry: cluster.now + 20, isReusable: isReusable)
        try join(cluster.invite(terms), at: isReusable ? console : one)
      case 5: if let user = pick(tokens.keys) { try join(tokens[user], at: one) }
      case 6:
        guard let user = pick(banned), let token = tokens[user] else { return }
        banned.insert(cluster.hosts.count)
        try join(token, at: one)
      case 7, 8:
        guard let victim = pick(others) else { return }
        banned.insert(victim)
        cluster.remove(victim, at: console)
      case 9:
        guard let next = pick(others), cluster.meet(console, next) == nil else { return }
        cluster.replaceRoot(at: next, removing: [console])
        banned.insert(console)
        console = next
      case 10, 11: cutOff.formSymmetricDifference([one])
      case 12: try cluster.restart(one)
      default:
        let side = cluster.hosts.indices.filter { cutOff.contains($0) == cutOff.contains(one) }
        if let other = pick(side), other != one { cluster.meet(one, other) }
      }
    }

    mutating func join(_ token: Token?, at member: Int) throws {
      tokens[cluster.hosts.count] = token
      if cutOff.contains(member) { cutOff.insert(cluster.hosts.count) }
      try cluster.join(token, at: member)
    }

    mutating func heal() {
      var digest: [UInt8] = []
      while digest != cluster.hosts[console].roster.digest {
        digest = cluster.hosts[console].roster.digest
        for index in cluster.hosts.indices where index != console { cluster.meet(console, index) }
      }
    }

    func check(_ command: Comment) {
      let members = cluster.members(at: console)
      #expect(banned.isDisjoint(with: members), command)
      #expect(confirmed.subtracting(banned).isSubset(of: members), command)
      for member in members {
        #expect(cluster.members(at: member) == members, command)
        #expect(
          cluster.hosts[member].roster.digest == cluster.hosts[console].roster.digest, command)
        for host in banned { #expect((try? cluster.judge(host, by: member)) == nil, command) }
      }
    }
  }
}
