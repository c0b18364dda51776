// SPDX-License-Identifier: Apache-2.0

/// The store's schema, as a list of migrations.
///
/// Step n upgrades version n − 1 to n; version 0 is an empty database. The version is stored in
/// SQLite's `user_version`. Never edit a released step: add a new one, with a test fixture for its
/// version.
///
/// Later tables identify addresses as `held_address` does, and containers as its `holder` column
/// does.
struct Schema: Sendable {
  /// The SQL statements of each migration.
  let steps: [[String]]

  /// The latest schema version.
  var version: Int { steps.count }

  /// The SQLite `application_id` of a store: "Weft" in ASCII.
  static let application = 0x5765_6674

  static let current = Schema(steps: [first, second, third])

  /// Version 1: the IPAM ring, allocations (as `IPv4Address.bits`) and mesh targets.
  private static let first = [
    """
    CREATE TABLE ring_row (
      key TEXT PRIMARY KEY CHECK (key <> ''),
      checksum INTEGER NOT NULL,
      bytes BLOB NOT NULL
    ) STRICT
    """,
    """
    CREATE TABLE held_address (
      address INTEGER PRIMARY KEY CHECK (address BETWEEN 0 AND 0xFFFFFFFF),
      prefix_length INTEGER NOT NULL CHECK (prefix_length BETWEEN 0 AND 32),
      holder TEXT NOT NULL CHECK (holder <> '')
    ) STRICT
    """,
    """
    CREATE TABLE target (
      position INTEGER PRIMARY KEY CHECK (position > 0),
      is_configured INTEGER NOT NULL CHECK (is_configured IN (0, 1)),
      target TEXT NOT NULL CHECK (target <> '')
    ) STRICT
    """,
  ]

  /// Version 2: DNS names and balancing rules. There is no foreign key to `held_address`, as names
  /// may refer to external machines. Address -1 marks a rule for the whole name.
  private static let second = [
    """
    CREATE TABLE container_name (
      hostname TEXT NOT NULL CHECK (hostname <> ''),
      container TEXT NOT NULL CHECK (container <> ''),
      address INTEGER NOT NULL CHECK (address BETWEEN 0 AND 0xFFFFFFFF),
      PRIMARY KEY (hostname, container, address)
    ) STRICT
    """,
    """
    CREATE TABLE balancing_rule (
      hostname TEXT NOT NULL CHECK (hostname <> ''),
      address INTEGER NOT NULL CHECK (address BETWEEN -1 AND 0xFFFFFFFF),
      value INTEGER NOT NULL CHECK (value BETWEEN 0 AND 65535),
      since INTEGER NOT NULL,
      PRIMARY KEY (hostname, address)
    ) STRICT
    """,
  ]

  /// Version 3: opaque JSON records (`RecordKey`), read in full at startup.
  private static let third: [String] = [
    """
    CREATE TABLE record (
      kind TEXT NOT NULL CHECK (kind <> ''),
      name TEXT NOT NULL CHECK (name <> ''),
      json TEXT NOT NULL CHECK (json <> ''),
      PRIMARY KEY (kind, name)
    ) STRICT
    """
  ]

  /// Applies the missing migrations in one transaction.
  func migrate(_ database: SQLiteConnection, from version: Int) throws(SQLiteFailure) {
    guard version < self.version else { return }
    try database.transaction { () throws(SQLiteFailure) in
      for statement in steps[version...].joined() { try database.run(statement) }
      // Pragmas take no bound parameters; these values are trusted.
      try database.run("PRAGMA application_id=\(Self.application)")
      try database.run("PRAGMA user_version=\(self.version)")
    }
  }
}
