// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import TestSupport
import Testing

@testable import IPAM

@Suite struct LoanTableTests {
  private func loan(_ random: inout SeededGenerator) -> Loan {
    let start = UInt32(random.number(below: 40))
    var loan = Loan(
      range: AddressRange(start, start + 1 + UInt32(random.number(below: 8))),
      version: UInt64(random.number(below: 4)), isPinned: random.number(below: 8) == 0)
    loan.state = [.running, .returned, .takenBack][random.number(below: 3)]
    if loan.state == .running { loan.borrower = World.name(random.number(below: 2)) }
    return loan
  }

  @Test func eachAddressGetsItsSuperiorLoanInAnyOrder() {
    var random = SeededGenerator(seed: testSeed())
    for _ in 0..<100 {
      let loans: [Loan] = (0..<20).map { _ in loan(&random) }
      var (one, other) = (LoanTable(), LoanTable())
      one.merge(loans)
      other.merge(loans.shuffled(using: &random))
      #expect(one == other)
      #expect(other.merge(loans).news.isEmpty)
      for range in (0..<48).map(AddressRange.init(single:)) {
        let best: Loan? = loans.filter { $0.range.contains(range.start) }.max { $1.supersedes($0) }
        #expect(one.loans(in: [range]).first == best?.limited(to: range))
      }
    }
  }

  @Test func endedLoansJoinAndStayEnded() {
    var table = LoanTable()
    let loans: [Loan] = (0..<2000).map { (number: UInt32) in
      Loan(
        range: AddressRange(16 * number, 16 * number + 16), version: UInt64(number),
        borrower: World.name(0))
    }
    for loan in loans {
      table.merge([loan, loan.returned])
      table.merge(table.compaction(of: [AddressRange(0, .max)]))
    }
    #expect(table.loans.count == 17)
    #expect(table.merge(loans).news.isEmpty)
  }

  @Test func aDamagedMessageIsRefusedOrWellFormed() throws {
    var (random, table) = (SeededGenerator(seed: testSeed()), LoanTable())
    table.merge((0..<8).map { _ in loan(&random) })
    let request = LoanRequest(need: .reserve, ranges: table.loans.ranges, termSeconds: 600)
    let messages: [LoanMessage] = [
      .update(table.loans), .request(request), .answer(request, table.loans), .audit([]),
      .statement(table.loans), .usage(table.loans.ranges, wantsReply: true),
    ]
    for message in messages {
      #expect(try LoanMessage(bytes: message.bytes) == message)
      for _ in 0..<500 {
        var bytes: [UInt8] = message.bytes
        bytes[random.number(below: bytes.count)] = UInt8(random.number(below: 256))
        bytes.removeLast(random.number(below: 2) * random.number(below: bytes.count + 1))
        table.merge((try? LoanMessage(bytes: bytes))?.loans ?? [])
      }
    }
    #expect(try LoanMessage(bytes: LoanMessage.update(table.loans).bytes)?.loans == table.loans)
  }

  @Test func theFormatsAreStable() throws {
    let json = """
      {"range": {"start": 1, "end": 3}, "version": 4, "state": 0, "isPinned": true,
       "borrower": "02:00:00:00:00:05", "keyHash": 7, "termSeconds": 6}
      """
    let loan = try JSONDecoder().decode(Loan.self, from: Data(json.utf8))
    let bytes: [UInt8] = [
      1, 0, 0, 0, 1, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 4, 0, 1, 2, 0, 0, 0, 0, 5, 0, 0, 0, 7, 0, 0,
      0, 6,
    ]
    #expect(LoanMessage.update([loan]).bytes == bytes)
  }
}
