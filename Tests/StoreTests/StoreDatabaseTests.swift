// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import TestSupport
import Testing

@testable import Store

@Suite struct StoreDatabaseTests {
  let directory: TemporaryFolder

  init() throws { directory = try TemporaryFolder() }

  @Test func newStoreIsEmptyAndItsOwnersAlone() throws {
    let path = directory("var/weft/store.db")
    let store = try StoreDatabase(path: path)
    #expect(try store.contents() == StoredState())
    #expect(try mode(of: path) == 0o600)
    #expect(try mode(of: "\(path)-wal") == 0o600)
    #expect(try mode(of: directory("var/weft")) == 0o700)
    #expect(try mode(of: directory("var")) == 0o700)
    let files = try FileManager.default.contentsOfDirectory(atPath: directory("var/weft"))
    #expect(files.sorted() == ["store.db", "store.db-wal"])
  }

  @Test func everythingIsThereAfterOpeningAgain() throws {
    let ring = (0..<20_000).map { UInt8(truncatingIfNeeded: $0 / 7) }
    let exposed: IPv4Prefix = read("255.255.255.255/32")
    var expected = StoredState()
    expected.ring = ["größer'; DROP TABLE ring_row": ring, "empty": []]
    expected.targets = StoredPeerTargets(
      configured: ["b", "a"], wanted: ["b", "b", "größer'; --"])
    expected.held = [StoredAllocation(1), StoredAllocation(exposed, holder: "weft:expose")]
    do {
      let store = try StoreDatabase(path: directory())
      try store.write([
        .ring(key: "empty", [1]), .targets(StoredPeerTargets(configured: ["x"], wanted: ["y"])),
        .ring(key: "gone", [2]),
        .held(read("10.32.0.1/24"), holder: "somebody else"), .held(2), .held(1),
      ])
      try store.write([
        .held(exposed, holder: "weft:expose"), .released(numbered(2)), .released(numbered(3)),
        .targets(expected.targets), .ring(key: "empty", []), .ring(key: "gone", nil),
        .ring(key: "never there", nil),
        .ring(key: "größer'; DROP TABLE ring_row", ring),
      ])
      #expect(try store.contents() == expected)
    }
    #expect(try StoreDatabase(path: directory()).contents() == expected)
    #expect(!FileManager.default.fileExists(atPath: directory("store.db-wal")))
  }

  /// Passed by index, because the test runner prints its arguments.
  private static let refused: [StoreChange] = [
    .held(.range, holder: ""), .held(.range, holder: String(repeating: "ü", count: 2305)),
    .targets(StoredPeerTargets(configured: [""], wanted: [])),
    .targets(StoredPeerTargets(configured: [], wanted: [String](repeating: "a", count: 4097))),
    .ring(key: "", []), .ring(key: "a", [UInt8](repeating: 0, count: 1 << 20 + 1)),
  ]

  @Test(arguments: refused.indices)
  func changeThatNoStoreTakesChangesNothing(_ index: Int) throws {
    let change = Self.refused[index]
    let store = try StoreDatabase(path: directory())
    let error = #expect(throws: StoreError.self) { try store.write([.held(1), change]) }
    guard case .invalid? = error else { return #expect(error == .invalid("")) }
    #expect(try store.contents() == StoredState())
  }

  @Test func largestValuesAreTaken() throws {
    let holder = String(repeating: "ü", count: 2304)
    let ring = [UInt8](repeating: 7, count: 1 << 20)
    let store = try StoreDatabase(path: directory())
    try store.write([.held(.range, holder: holder), .ring(key: holder, ring)])
    let state = try store.contents()
    #expect(state.held.first?.holder == holder)
    #expect(state.ring == [holder: ring])
  }

  @Test(arguments: ["store.db", "store.db-wal"])
  func storeThatWasRemovedWhileInUseTakesNothingMore(_ name: String) throws {
    let store = try StoreDatabase(path: directory())
    try store.write([.held(1)])
    try FileManager.default.removeItem(atPath: directory(name))
    #expect(throws: StoreError.moved(directory())) { try store.write([.held(2)]) }
  }
}
