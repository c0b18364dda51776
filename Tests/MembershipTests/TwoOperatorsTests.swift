// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@testable import Membership

/// Operators with copies of the root key remove hosts and replace the root on both sides of
/// changing partitions. Removed hosts keep running.
@Suite struct TwoOperatorsTests {
  @Test func noRemovedHostIsAMemberAgain() throws {
    let seeds = worldSeeds(ProcessInfo.processInfo.environment["WEFT_SOAK"] == "1" ? 1000 : 40)
    var lateCount = 0
    for seed in seeds {
      var world = try World(seed: seed)
      for _ in 0..<30 { try world.step() }
      world.heal()
      lateCount += world.cluster.hosts.count { !$0.roster.removedLate.isEmpty }
    }
    #expect(lateCount > 0 || seeds.count == 1, "no world has had a late removal")
  }

  private struct World {
    var cluster: TestCluster
    var keys: [RootKey]
    var cutOff: Set<Int> = []
    /// The removals that each host has known of.
    var known: [Set<HostIdentity>]
    let command: Comment

    init(seed: UInt64) throws {
      command = "\(repeatCommand("TwoOperatorsTests", world: seed))"
      cluster = try TestCluster(seed: seed)
      for _ in 1...6 { try cluster.join() }
      for host in 1...6 { cluster.meet(0, host) }
      (keys, known) = ([cluster.root], cluster.hosts.map { _ in [] })
    }

    mutating func pick(_ hosts: some Sequence<Int>) -> Int? {
      hosts.sorted().randomElement(using: &cluster.random)
    }

    /// Operators do not work on a host that any operator has removed.
    var trusted: [Int] {
      cluster.hosts.indices.filter { host in
        !known.contains { $0.contains(cluster.hosts[host].host) }
      }
    }

    mutating func step() throws {
      guard let host = pick(trusted) else { return }
      let roster = cluster.hosts[host].roster
      let others = cluster.members(at: host).filter { $0 != host }
      let side = cluster.hosts.indices.filter { cutOff.contains($0) == cutOff.contains(host) }
      cluster.root = try #require(keys.first { (try? $0.check(against: roster)) != nil })
      switch cluster.random.number(below: 12) {
      case 0, 1: if let victim = pick(others) { cluster.remove(victim, at: host) }
      case 2:
        let isComplete = others.allSatisfy {
          side.contains($0) && cluster.hosts[$0].roster.digest == roster.digest
        }
        cluster.replaceRoot(at: host, isRosterComplete: isComplete)
        keys.append(cluster.root)
        // The command waits until the reachable members have the new root.
        for other in side where other != host { cluster.meet(host, other) }
      case 3...5: if let one = pick(cluster.hosts.indices) { cutOff.formSymmetricDifference([one]) }
      case 6: try cluster.restart(host)
      default: for other in side where other != host { cluster.meet(host, other) }
      }
      check()
    }

    mutating func check() {
      for (index, host) in cluster.hosts.enumerated() {
        known[index].formUnion(host.roster.removed)
      }
      for index in trusted {
        #expect(known[index].isDisjoint(with: cluster.hosts[index].roster.members), command)
      }
    }

    mutating func heal() {
      for _ in 0..<3 {
        for one in cluster.hosts.indices {
          for other in 0..<one { cluster.meet(one, other) }
          check()
        }
      }
      for one in trusted {
        for other in trusted where other != one && cluster.meet(one, other) == nil {
          #expect(known[one].isDisjoint(with: cluster.hosts[other].roster.members), command)
        }
      }
    }
  }
}
