// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import Testing

@testable import Store

/// Corrupt and foreign files are rejected with a reason and left unchanged.
@Suite struct StoreDamageTests {
  let directory: TemporaryFolder

  init() throws { directory = try TemporaryFolder() }

  @Test func emptyFileIsDamaged() throws {
    try expectRefusal(of: Data(), .damaged(directory(), "it is empty"))
  }

  @Test func otherFilesAreNoStores() throws {
    try expectRefusal(of: Data("[mesh]\npeers = []\n".utf8), .foreign(directory()))
    try expectRefusal(of: Data(count: 8192), .foreign(directory()))
    try write(Data(), to: directory("other.db"))
    do {
      let other = try SQLiteConnection(path: directory("other.db"))
      try other.run("CREATE TABLE bookmark (address TEXT)")
      try other.run("PRAGMA user_version=1")
    }
    try expectRefusal(of: bytes(of: directory("other.db")), .foreign(directory()))
  }

  @Test func truncatedStoreIsRefused() throws {
    let whole = try storedBytes()
    for count in stride(from: 16, to: whole.count, by: 1000) {
      let path = directory("\(count).db")
      try write(whole.prefix(count), to: path)
      guard case .damaged(path, _)? = refusal(path) else {
        Issue.record("\(count) bytes: \(String(describing: refusal(path)))")
        continue
      }
      #expect(try bytes(of: path) == whole.prefix(count))
    }
  }

  @Test func lostSectorIsRefusedOrWasNotInUse() throws {
    let whole = try storedBytes()
    let contents = try StoreDatabase(path: directory()).contents()
    var refused = 0
    for start in stride(from: 0, to: whole.count, by: 512) {
      let path = directory("\(start).db")
      var torn = whole
      torn.replaceSubrange(start..<start + 512, with: Data(count: 512))
      try write(torn, to: path)
      do throws(StoreError) {
        let found = try StoreDatabase(path: path).contents()
        #expect(found == contents, "the sector at \(start)")
      } catch {
        refused += 1
        #expect(try bytes(of: path) == torn)
      }
    }
    // Most sectors of a small store are unused.
    #expect(refused > whole.count / 512 / 3)
  }

  @Test func tornLogLosesWholeTransactionsFromItsEnd() throws {
    let store = try StoreDatabase(path: directory())
    var ends: [Int] = []
    for index in 0..<12 {
      try store.write([.held(index), .held(1000 + index)])
      ends.append(try bytes(of: directory("store.db-wal")).count)
    }
    let database = try bytes(of: directory())
    let log = try bytes(of: directory("store.db-wal"))
    for end in stride(from: 0, through: log.count, by: 3001) + ends {
      let path = directory("\(end).db")
      try write(database, to: path)
      // A torn write can leave arbitrary bytes.
      try write(log.prefix(end) + Data(repeating: 0xA5, count: 5000), to: "\(path)-wal")
      let count = ends.count { $0 <= end }
      let expected = StoredAllocation.pairs(count, apart: 1000)
      #expect(try StoreDatabase(path: path).contents().held == expected, "cut at \(end)")
      #expect(try StoreDatabase(path: path).contents().held == expected, "cut at \(end), again")
    }
  }

  private func expectRefusal(of contents: Data, _ expected: StoreError) throws {
    try write(contents, to: directory())
    #expect(refusal(directory()) == expected)
    #expect(try bytes(of: directory()) == contents)
    #expect(expected.description.contains(directory()))
  }

  /// Returns a populated store file that includes a multi-page row.
  private func storedBytes() throws -> Data {
    let ring = (0..<9000).map { UInt8(truncatingIfNeeded: $0 | 1) }
    try StoreDatabase(path: directory()).write(
      (0..<120).map { .held($0) } + [.ring(key: "short", [1]), .ring(key: "long", ring)])
    return try bytes(of: directory())
  }
}
