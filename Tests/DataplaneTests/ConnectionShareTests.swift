// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import TestSupport
import Testing

/// Tests the quotas that keep one client from filling the conntrack table.
struct ConnectionShareTests {
  private typealias Bed = FilterBed
  private let bed: FilterBed
  private var table: ConntrackTable { bed.tables.connections }

  init() throws {
    bed = try FilterBed()
    for station in 0..<5 {
      bed.bridge.model.tracker.setContainer(Bed.identity(station), of: port(station))
    }
    bed.filter(2, ingress: [FilterRule("all", admits: true)])
  }

  /// Inserts established connections until the quota of `holder` is exhausted.
  private func flood(from station: Int, as holder: ConntrackQuotas.ChargedAccounts) {
    let table = table
    let flags = ConntrackEntry.Flag.passes(.egress) | ConntrackEntry.Flag.passes(.ingress)
    let ends = UInt64(Bed.address(2).bits) << 32 | UInt64(Bed.address(station).bits)
    for number in UInt64(1000)..<300_000 where table.shares.hasRoom(for: holder) {
      let key = ConnectionKey(addresses: ends, ports: number << 32 | 6 << 24)
      let entered = table.insert(
        ConntrackEntry(key, as: key, flags: flags, receiver: .zero), for: holder)
      if let entered { table.mark(entered.slot, ConntrackEntry.Mark.answered) }
    }
  }

  @Test func aServerThatOneClientFloodsTakesTheOthers() throws {
    flood(from: 1, as: .init(acceptedAt: port(2), from: Bed.address(1), seed: table.seed))
    #expect(try !bed.passes((1, 5), (2, 80), 2))
    #expect(try bed.bridge.account.dropped(.connectionTableFull) == 1)
    for number in UInt16(1)...100 { #expect(try bed.passes((3, number), (2, 80), 2)) }
    bed.bridge.model.tracker.sweep()
    let problems = bed.bridge.model.tracker.quotaProblems
    #expect(problems.count == 1 && problems[0].hasPrefix("connections that 10.32.0.1 has opened"))
  }

  @Test func roomIsTakenBackFromThoseWhoHaveMost() throws {
    #expect(try bed.passes((3, 1), (2, 80), 2) && bed.passes((2, 80), (3, 1), 0x12))
    #expect(try bed.passes((3, 1), (2, 80), 0x10))
    for hog in 10..<24 { flood(from: hog, as: .init(openedAt: port(hog))) }
    #expect(table.shares.freeCount < 10)
    bed.bridge.model.tracker.sweep()
    #expect(table.shares.freeCount == ConntrackQuotas.capacity / 16)
    for number in UInt16(2)...101 { #expect(try bed.passes((3, number), (2, 80), 2)) }
    let quiet = ConnectionKey(local: Bed.socket((2, 80)), remote: Bed.socket((3, 1)), transport: 6)
    #expect(table.find(quiet, .ingress) != nil)
  }

  @Test func entriesOfAPredecessorGetAHolderAndGiveTheirRoomBack() throws {
    let key = ConnectionKey(local: Bed.socket((2, 9)), remote: Bed.socket((3, 9)), transport: 17)
    let flags = ConntrackEntry.Flag.passes(.egress) | ConntrackEntry.Flag.openedHere
    let entry = try #require(
      table.insert(ConntrackEntry(key, as: key, flags: flags, receiver: .zero), for: .nobody))
    bed.bridge.model.tracker.sweep()
    #expect(table.shares.holder(of: entry.slot) == .init(openedAt: port(2)))
    #expect(table.shares.freeCount == ConntrackQuotas.capacity - 1)
    bed.wait(30)
    #expect(table.shares.freeCount == ConntrackQuotas.capacity)
  }
}
