// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import TestSupport
import Testing

@testable import Store

@Suite struct MigrationTests {
  let directory: TemporaryFolder

  init() throws { directory = try TemporaryFolder() }

  /// The fixtures' contents, grouped by the schema version that introduced them.
  static let stored: [[StoreChange]] = [
    first, second, third,
  ]

  private static let third: [StoreChange] = [
    .record(RecordKey(kind: "service", name: "web"), json: #"{"port":80}"#),
    .record(RecordKey(kind: "service", name: "old"), json: "{}"),
    .record(RecordKey(kind: "service", name: "old"), json: nil),
  ]

  private static let machine: IPv4Address = read("10.32.0.1")
  private static let second: [StoreChange] = [
    .named(StoredDNSRecord(hostname: "C1.weft.local.", container: "c1", address: machine)),
    .named(
      StoredDNSRecord(hostname: "db.weft.local.", container: "weave:extern", address: machine)),
    .rule(
      StoredDNSBalancingRule(
        hostname: "db.weft.local.", address: nil, value: 2, since: 1_700_000_000)),
    .rule(StoredDNSBalancingRule(hostname: "db.weft.local.", address: machine, value: 9, since: 0)),
  ]
  private static let first: [StoreChange] = [
    .ring(key: "ring", Array("a ring".utf8)), .ring(key: "entry 10.32.0.0", [0, 255]),
    .held(read("10.32.0.1/12"), holder: "c1"),
    .held(read("10.32.0.2/12"), holder: "weft:expose"),
    .held(read("10.48.0.9/16"), holder: "10.48.0.9"),
    .targets(StoredPeerTargets(configured: ["host-b"], wanted: ["host-b", "10.9.0.2:6784"])),
  ]

  /// A hypothetical future schema with an extra table.
  private let later = Schema(
    steps: Schema.current.steps + [
      [
        """
        CREATE TABLE holder_name (
          hostname TEXT NOT NULL,
          address INTEGER NOT NULL REFERENCES held_address ON DELETE CASCADE,
          PRIMARY KEY (hostname, address)
        ) STRICT
        """,
        "INSERT INTO holder_name SELECT holder || '.weft.local', address FROM held_address",
      ]
    ])

  @Test(arguments: 1...Schema.current.version)
  func storeOfEachVersionIsRead(_ version: Int) throws {
    try copyFixture(version)
    let fresh = try StoreDatabase(path: directory("fresh.db"))
    try fresh.write(Array(Self.stored[..<version].joined()))
    let expected = try fresh.contents()
    #expect(expected.held.count == 3 && expected.names.count == (version > 1 ? 2 : 0))
    #expect(expected.records.count == (version > 2 ? 1 : 0))
    #expect(try StoreDatabase(path: directory()).contents() == expected)
  }

  @Test func laterVersionIsAddedByAMigration() throws {
    try copyFixture(1)
    let before = try StoreDatabase(path: directory()).contents()
    #expect(try StoreDatabase(path: directory(), schema: later).contents() == before)
    let database = try SQLiteConnection(path: directory())
    var names: [[SQLiteValue]] = []
    try database.rows(of: "SELECT hostname FROM holder_name ORDER BY address LIMIT 1") {
      names.append($0)
    }
    #expect(names == [[.text("c1.weft.local")]])
    #expect(try database.version() == later.version)
  }

  @Test func storeOfALaterVersionIsRefusedAndKept() throws {
    try copyFixture(1)
    do { _ = try StoreDatabase(path: directory(), schema: later) }
    let kept = try bytes(of: directory())
    let known = Schema.current.version
    #expect(refusal(directory()) == .newer(directory(), version: known + 1, known: known))
    #expect(try bytes(of: directory()) == kept)
  }

  @Test func laterVersionThatIsOnlyInTheLogIsRefusedAndKept() throws {
    try copyFixture(1)
    let store = try StoreDatabase(path: directory(), schema: later)
    // Copy the files while open, to simulate a crash.
    let crashed = directory("crashed.db")
    let files = try (bytes(of: directory()), bytes(of: directory("store.db-wal")))
    try write(files.0, to: crashed)
    try write(files.1, to: "\(crashed)-wal")
    let known = Schema.current.version
    #expect(refusal(crashed) == .newer(crashed, version: known + 1, known: known))
    #expect(try bytes(of: crashed) == files.0)
    #expect(try bytes(of: "\(crashed)-wal") == files.1)
    #expect(try StoreDatabase(path: crashed, schema: later).contents() == store.contents())
  }

  @Test func migrationThatFailsChangesNothing() throws {
    try copyFixture(1)
    let kept = try bytes(of: directory())
    let broken = Schema(steps: later.steps + [["DROP TABLE ring_row", "DROP TABLE no_such_table"]])
    #expect(refusal(directory(), schema: broken) != nil)
    #expect(try bytes(of: directory()) == kept)
    #expect(try StoreDatabase(path: directory()).contents().ring.count == 2)
  }

  private func copyFixture(_ version: Int) throws {
    let source = URL(filePath: #filePath).deletingLastPathComponent()
      .appending(path: "Fixtures/version-\(version).db")
    try write(Data(contentsOf: source), to: directory())
  }
}
