// SPDX-License-Identifier: Apache-2.0

import Inet
import TestSupport
import Testing

@testable import IPAM

@Suite struct AbsentOwnerTests {
  private let settings = AddressAllocator.Settings(
    range: .of("10.32.0.0/24"), start: .consensus(peerCount: 1))

  @Test func aWarningComesBeforeVanishedHostsOwnAllAddresses() throws {
    var world = World(settings, hosts: 7, seed: testSeed())
    var warnings: [String] { world.hosts[0].allocator?.report(at: world.now).shortages ?? [] }
    for host in 0..<7 {
      world.hosts[host].isLate = host > 0
      try world.start(host)
      try world.allocate(host, "box")
      try world.run(for: .seconds(10))
      #expect(world.callers.isEmpty)
      if host > 0 { try world.lose(host) }
      try world.run(for: .seconds(150))
      if host == 1 { #expect(warnings.isEmpty) }
    }
    #expect(warnings.first?.contains("(host1)") == true)
    let now: Duration = world.now
    for host in 1..<7 { try world.act(0) { try $0.takeOver(World.name(host), at: now) } }
    #expect(warnings.isEmpty)
  }

  @Test func loansDoNotPassSilentlyToAHostThatIgnoresThem() throws {
    var world = World(settings, hosts: 2, seed: testSeed())
    world.settings.start = .seed([World.name(0), World.name(1)])
    for host in 0..<2 { try world.start(host) }
    try world.run(for: .seconds(40))
    var (allocator, table) = (try #require(world.hosts[0].allocator), LoanTable())
    #expect(allocator.outdatedHeir == nil)
    table.merge([Loan(range: AddressRange(settings.range), version: 1, borrower: World.name(2))])
    allocator.setLoans(LoanView(table, for: allocator.name))
    #expect(allocator.outdatedHeir != nil && allocator.report(at: world.now).conflicts.count == 1)
    allocator.loanPeers = [World.name(1)]
    #expect(allocator.outdatedHeir == nil && allocator.report(at: world.now).conflicts.isEmpty)
  }

  @Test func aSharedNicknameMeansTheAbsentHost() throws {
    var world = World(settings, hosts: 2, seed: testSeed())
    for host in 0..<2 { try world.start(host) }
    try world.act(0) { $0.learnNames([World.name(1): "web", World.name(2): "web"]) }
    #expect(try world.hosts[0].allocator?.peer(called: "web") == World.name(2))
  }
}
