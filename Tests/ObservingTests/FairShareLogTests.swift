// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Observing

struct FairShareLogTests {
  /// Returns a log in which each record's value is its sequence number.
  private func log(_ owners: some Sequence<Int>) -> FairShareLog<Int, UInt64> {
    var log = FairShareLog<Int, UInt64>(countMax: 64, from: 100)
    for owner in owners { log.append(log.next, of: owner) }
    return log
  }

  @Test func floodPushesOutOnlyItsOwnRecords() {
    let kept = Array(log([1, 2, 1] + Array(repeating: 3, count: 1000) + [2]).all)
    #expect(kept.prefix(3) == [100, 101, 102] && (56...64).contains(kept.count))
    #expect(Array(kept.dropFirst(3)) == Array((0..<1104).suffix(kept.count - 3)))
  }

  @Test func oldestGoWhereAllHaveAsMany() {
    #expect(Array(log(0..<65).all) == Array(108..<165))
    #expect(Array(log((0..<65).map { $0 % 2 }).all) == Array(108..<165))
  }

  @Test(arguments: [1, 7, 100]) func readerGetsEachRecordOnceOrIsToldOfItsLoss(count: Int) {
    let log = log((0..<500).map { $0 % 20 == 0 ? 1 : 2 })
    var (read, next, missed): ([UInt64], UInt64, UInt64) = ([], 0, 0)
    for _ in 0..<70 {
      let page = log.read(from: next, count: count) { _ in true }
      (read, next, missed) = (read + page.records, page.next, missed + page.missed)
    }
    #expect(read == Array(log.all) && next == 600 && read.count + Int(missed) == 500)
  }
}
