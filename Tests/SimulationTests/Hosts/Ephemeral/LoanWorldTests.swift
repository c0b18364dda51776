// SPDX-License-Identifier: Apache-2.0

import APICore
import HostComponents
import IPAM
import IPAMAPI
import IPAMComponents
import Inet
import Membership
import Presence
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

@Suite struct LoanWorldTests {
  private typealias Machine = HostWorld.Machine

  /// `body` gets the first permanent host, whose container is 0, and a new ephemeral host.
  private func run(
    range: String = "10.32.0.0/24", permanent: Int = 1,
    _ body: (AutoscaledCluster, _ lender: Machine, _ borrower: Machine) throws -> Void
  ) {
    AutoscaledCluster.run("LoanWorldTests", range: range, permanent: permanent) {
      try body($0, $0.permanent[0], $0.add())
    }
  }

  @Test(arguments: [3, 12])
  func aGroupOutlastsAllPermanentHosts(terms: Int) {
    run(range: "10.32.0.0/12", permanent: 2) { cluster, _, first in
      let (world, idle): (HostWorld, Machine) = (cluster.world, try cluster.add())
      let old: Int = try cluster.runContainer(on: first)
      world.pass(.seconds(5))
      world.afterTurn = { [unowned world] machine in
        let hosts: PresenceTable? = machine.daemon?.dispatcher.presence
        for host in [first, idle]
        where hosts?.isRetired(host.name) == true || hosts?.borrowers.contains(host.name) == false {
          world.fail("host \(machine.number) has retired host \(host.number)")
        }
      }
      for host in cluster.permanent { world.kill(host, isDark: true) }
      world.pass(.seconds(terms * AutoscaledCluster.term))
      world.kill(first, isDark: false)
      try cluster.start(first)
      let new: [Int] = try [first, idle].map { try cluster.runContainer(on: $0) }
      try cluster.wait(5, "traffic goes on") { cluster.connects(old, new[0], new[1]) }
      try cluster.permanent.forEach(cluster.start)
      for _ in 0..<2 * AutoscaledCluster.term {
        world.pass(.seconds(1))
        try cluster.check(cluster.connects(old, new[0], new[1]), "traffic goes on afterwards")
      }
    }
  }

  @Test func aHostThatComesBackKeepsWhatNobodyHasTaken() {
    run { cluster, lender, host in
      let (kept, gone) = try (cluster.runContainer(on: host), cluster.runContainer(on: host))
      cluster.cutOff([host])
      try cluster.waitForEndOfLoans(to: host, at: lender)
      let heir: Int = try cluster.runContainer(on: lender, at: cluster.address(of: gone))
      cluster.cutOff([])
      try cluster.wait(90, "the host is back") { cluster.connects(0, kept, heir) }
      #expect(cluster.audiences(of: [gone]).isEmpty && host.reports(.addressLost))
      cluster.world.kill(host, isDark: false)
      try cluster.start(host)
      #expect(cluster.audiences(of: [gone]).isEmpty, "also after a restart")
      cluster.world.detach(heir)
      try cluster.wait(20, "a freed address returns") { cluster.connects(0, kept, gone) }
      try cluster.wait(2, "the problem ends") { host.problems.isEmpty }
    }
  }

  @Test(arguments: [false, true])
  func aWaitingRequestDoesNotTakeARunningContainersAddress(isEphemeral: Bool) {
    run(range: "10.32.0.0/29", permanent: 2) { cluster, lender, host in
      let other: Machine = isEphemeral ? try cluster.add() : cluster.permanent[1]
      let boxes: [Int] = try (0..<3).map { _ in try cluster.runContainer(on: host) }
      try cluster.runContainer(on: other)
      cluster.cutOff([lender])
      let late: Int = try cluster.startContainer(on: other)
      cluster.world.pass(.seconds(2 * AutoscaledCluster.term))
      cluster.cutOff([])
      try cluster.wait(60, "all containers stay") { boxes.allSatisfy { cluster.connects(0, $0) } }
      #expect(cluster.world.containers[late].host == nil)
    }
  }

  @Test func weft0GivesUpALostAddressUntilItReturns() {
    run { cluster, lender, host in
      let own: IPv4Prefix = try cluster.obtain(for: Owner.host.description, on: host)
      try cluster.request(on: host) { try $0.hostAddresses.add([own], isPinned: true, &$1) }
      var exposed: [IPv4Prefix]? { host.daemon?.dispatcher.hostAddresses.addresses }
      cluster.cutOff([host])
      try cluster.waitForEndOfLoans(to: host, at: lender)
      let heir: Int = try cluster.runContainer(on: lender, at: .address(own))
      cluster.cutOff([])
      try cluster.wait(90, "the address leaves weft0") { exposed == [] }
      cluster.world.pass(.seconds(15))
      cluster.world.detach(heir)
      try cluster.wait(20, "the address returns") { exposed == [own] }
    }
  }

  @Test func aRestoredLenderYieldsToALoanThatItHadForgotten() {
    run { cluster, lender, host in
      let backup: AutoscaledCluster.Backup = try cluster.backUp(lender)
      let older: Int = try cluster.runContainer(on: host)
      cluster.cutOff([lender])
      try cluster.restore(lender, from: backup)
      let newer: Int = try cluster.runContainer(on: lender, at: cluster.address(of: older))
      let client: Int = try cluster.runContainer(on: lender)
      cluster.cutOff([])
      try cluster.wait(90, "the lender is back") { cluster.connects(client, older) }
      #expect(cluster.audiences(of: [newer]).isEmpty && lender.reports(.addressLost))
    }
  }

  @Test func loansPassOnWithARemovedLendersRange() {
    run(permanent: 2) { cluster, heir, host in
      let lender: Machine = cluster.permanent[1]
      let next = IPv4Address(bits: cluster.world.containers[1].address.bits + 1)
      let box: Int = try cluster.runContainer(on: host, at: .address(read("\(next)/24")))
      try cluster.remove(lender)
      cluster.world.kill(lender, isDark: true)
      try cluster.wait(60, "the range passes on") {
        (try? heir.daemon?.dispatcher.takeOver("\(lender.name)")) != nil
      }
      try cluster.wait(60, "the loan lasts") { cluster.connects(0, box) }
      #expect(heir.allocators?.isFree(next) == false)
      cluster.world.kill(host, isDark: true)
      try cluster.waitForEndOfLoans(to: host, at: heir)
      #expect(heir.allocators?.isFree(next) == true)
    }
  }

  @Test func servicesAndGatewaysKeepTheirAddressesAndOthersAreReusedLast() {
    run(range: "10.32.0.0/28") { cluster, lender, host in
      let keeper: String = Owner.dockerNetwork(cluster.range).description
      let gateway = try cluster.obtain(.address(read("10.32.0.2/28")), for: keeper, on: host)
      let used = try cluster.obtain(.address(read("10.32.0.3/28")), for: "box", on: host)
      let service: IPv4Address = try cluster.createService("web", on: host)
      cluster.world.pass(.seconds(1))
      cluster.world.kill(host, isDark: true)
      try cluster.waitForEndOfLoans(to: host, at: lender)
      #expect(lender.allocators?.holder(of: service) == .service("web"))
      let users: [Machine] = [lender, try cluster.add()]
      let rest: [IPv4Prefix] = try (0..<11).map {
        try cluster.obtain(for: "c\($0)", on: users[$0 % 2])
      }
      #expect(rest.last == used && !rest.contains(gateway))
      let waiting: [Int] = try users.map { try cluster.startContainer(on: $0) }
      cluster.world.pass(.seconds(6))
      #expect(waiting.allSatisfy { cluster.world.containers[$0].host == nil })
    }
  }

  @Test(arguments: [false, true])
  func aFullSubnetGetsTheUnusedAddressesOfBorrowers(isEphemeral: Bool) {
    run(range: "10.32.0.0/25") { cluster, lender, host in
      try cluster.runContainer(on: host)
      let hungry: Machine = isEphemeral ? try cluster.add() : lender
      let all: [IPv4Prefix] = try (0..<124).map { try cluster.obtain(for: "c\($0)", on: hungry) }
      #expect(Set(all.map(\.address) + cluster.world.containers.map(\.address)).count == 126)
    }
  }

  @Test func aNewKeyDoesNotInheritTheLoansOfItsName() {
    run { cluster, lender, _ in
      let token: Token = cluster.invite()
      let old: Machine = try cluster.add(token)
      let service: IPv4Address = try cluster.createService("web", on: old)
      let used: IPv4Prefix = try cluster.obtain(for: "box", on: old)
      cluster.world.pass(.seconds(1))
      cluster.cutOff([old])
      cluster.world.pass(.seconds(8))
      #expect(lender.knowsLoan(to: old))
      #expect(try cluster.obtain(for: "box", on: cluster.add(token, named: old.name)) != used)
      #expect(lender.allocators?.holder(of: service) == .service("web"))
    }
  }

  @Test func aFarewellEndsTheLoansAtOnce() {
    run { cluster, lender, host in
      try cluster.runContainer(on: host)
      let report: AllocationReport = try #require(lender.daemon?.dispatcher.allocationReport())
      #expect(TextReport.text(report).contains("Lent: 7 to host1"))
      #expect(lender.daemon?.dispatcher.addresses?.recentPeers == [], "it has no vote")
      try cluster.depart(host)
      #expect(!lender.knowsLoan(to: host))
    }
  }

  @Test func aPermanentHostOwnsTheRingOfAnEphemeralHostsNetwork() {
    run(permanent: 2) { cluster, lender, host in
      let subnet: IPv4Prefix = read("172.22.1.0/24")
      try cluster.runContainer(on: host)
      try cluster.wait(10, "the hosts accept the subnet") {
        defer { cluster.world.settle(host) }
        return try host.daemon?.dispatcher.propose(subnet, for: "mail") == nil
      }
      try cluster.request(on: host) {
        _ = try $0.networks?.claim("mail", at: subnet, at: cluster.world.now, &$1)
        $0.networks?.setPodmanSubnet(subnet, of: "mail", at: cluster.world.now, &$1)
      }
      let start: Double = cluster.world.clock.seconds
      try cluster.obtain(.subnet(subnet), for: "box", on: host)
      #expect(cluster.world.clock.seconds - start < 1, "no retry is needed")
      #expect(lender.allocators?.all.map { $0.rangeOwners.contains(host.name) } == [false, false])
    }
  }
}
