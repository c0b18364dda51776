// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import Inet
import Membership
import MeshComponents
import Presence
import Store
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

@Suite struct EndedTokenTests {
  private typealias Machine = HostWorld.Machine

  /// `body` gets an ephemeral host with an expired token, and another member beside the first.
  private func run(
    permanent: Int, _ body: (AutoscaledCluster, _ host: Machine, _ member: Machine) throws -> Void
  ) {
    AutoscaledCluster.run("EndedTokenTests", permanent: permanent) { cluster in
      let member: Machine = permanent > 1 ? cluster.permanent[1] : try cluster.add()
      let host: Machine = try addExpiringHost(to: cluster)
      try cluster.check(lists(member, host), "the host has joined")
      try body(cluster, host, member)
    }
  }

  private func addExpiringHost(to cluster: AutoscaledCluster) throws -> Machine {
    let terms = Ticket.Terms(
      expiry: cluster.world.clock.timeOfDay(on: 0) + 5, isReusable: true,
      term: AutoscaledCluster.term)
    defer { cluster.world.pass(.seconds(6)) }
    return try cluster.add(cluster.invite(terms))
  }

  private func lists(_ member: Machine, _ host: Machine) -> Bool {
    member.enrolment?.roster.members(named: host.name).isEmpty == false
  }

  @Test(arguments: [1, 2]) func aMemberThatMissedARetirementDoesNotUndoIt(permanent: Int) {
    run(permanent: permanent) { cluster, host, member in
      let first: Machine = cluster.permanent[0]
      for machine in [host, member] { cluster.world.kill(machine, isDark: true) }
      try cluster.wait(120, "the host is retired") { !lists(first, host) }
      try [host, member].forEach(cluster.start)
      try cluster.wait(60, "the member retires it too") {
        try cluster.check(!lists(first, host), "the host stays out")
        return !lists(member, host)
      }
    }
  }

  private func flags(_ member: Machine) -> Bool {
    member.daemon?.dispatcher.members?.problems.contains { $0.code == .memberReturned } == true
  }

  /// The host that has retired the machine is down, or else cut off, when the others return.
  @Test(arguments: [true, false]) func aReturnThroughAnUninformedMemberIsReported(isDown: Bool) {
    run(permanent: 2) { cluster, host, member in
      let first: Machine = cluster.permanent[0]
      for machine in [host, member] { cluster.world.kill(machine, isDark: true) }
      if isDown { try cluster.withdrawToken(of: host) }
      try cluster.wait(120, "the host is retired") { !lists(first, host) }
      if isDown { cluster.world.kill(first, isDark: true) } else { cluster.cutOff([first]) }
      try [host, member].forEach(cluster.start)
      cluster.world.pass(.seconds(isDown ? 60 : 120))
      if isDown { try cluster.start(first) } else { cluster.cutOff([]) }
      try cluster.wait(120, "the host is back") { lists(first, host) }
      try cluster.check(flags(first), "the return is reported")
      try cluster.remove(host)
      try cluster.wait(5, "a removal ends the problem") { !flags(first) }
    }
  }

  @Test(arguments: [1, 2]) func restartsOfAllMembersRetireNoRunningHost(permanent: Int) {
    run(permanent: permanent) { cluster, host, member in
      let members: [Machine] = [cluster.permanent[0], member]
      for machine in members { cluster.world.kill(machine, isDark: false) }
      try members.forEach(cluster.start)
      cluster.world.pass(.seconds(40))
      let newcomer: Machine = try cluster.add()
      try cluster.wait(5, "all list the host") {
        (members + [newcomer]).allSatisfy { lists($0, host) }
      }
      try cluster.check(!members.contains(where: flags), "nothing is reported")
    }
  }

  @Test func aMemberThatMissedAJoinDoesNotBarTheHost() {
    AutoscaledCluster.run("EndedTokenTests", permanent: 2) { cluster in
      let (first, second) = (cluster.permanent[0], cluster.permanent[1])
      cluster.world.kill(second, isDark: false)
      let host: Machine = try addExpiringHost(to: cluster)
      cluster.world.kill(first, isDark: false)
      try cluster.permanent.forEach(cluster.start)
      try cluster.wait(120, "the member learns of the host") {
        try cluster.check(lists(first, host), "the host stays")
        return lists(second, host)
      }
      try cluster.check(!flags(second), "nothing is reported")
    }
  }

  @Test func aRetiredHostReturnsWithTheTokenThatItsFileHasNow() {
    run(permanent: 1) { cluster, host, member in
      let box: Int = try cluster.runContainer(on: host)
      let path: String = try #require(host.options.config.mesh.keysDirectory) + "/rotated"
      host.options.config.mesh.tokenFile = path
      cluster.world.kill(host, isDark: false)
      try cluster.start(host)
      cluster.cutOff([host])
      try cluster.wait(120, "the host is retired") {
        !lists(cluster.permanent[0], host) && !lists(member, host)
      }
      try PrivateFile(path).write(Array(cluster.invite().text.utf8))
      cluster.cutOff([])
      try cluster.wait(90, "the host is back") { lists(member, host) && cluster.connects(0, box) }
    }
  }
}
