// SPDX-License-Identifier: Apache-2.0

/// The tables of a store, as the steps that lead to them.
///
/// Step n makes version n of version n − 1; version 0 is an empty database. The version is in the
/// file, as SQLite's `user_version`. A step that was released is never edited: what changes is a
/// new step, and a stored file of each version is among the tests.
///
/// Later tables refer to the addresses in `held_address`, and to containers by the identifiers in
/// its column `holder`.
struct Schema: Sendable {
  /// The statements of each step.
  let steps: [[String]]

  /// The newest version, which a store has after it is opened.
  var version: Int { steps.count }

  /// Marks a database as a store of Weft: the four letters, as SQLite's `application_id`.
  static let application = 0x5765_6674

  /// What this version of Weft uses.
  static let current = Schema(steps: [first, second, third])

  /// The tables for the ring, for addresses, which are numbers as in `IPv4Address.bits`, and for
  /// targets of the mesh.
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

  /// The tables for names.
  ///
  /// They have no key into `held_address`: a name may be that of a machine
  /// outside. The address -1 stands for a whole name.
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

  /// The table for what is read only at the start, and then all of it (`RecordKey`).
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

  /// Takes the steps that a database lacks, all in one transaction.
  func migrate(_ database: SQLiteConnection, from version: Int) throws(SQLiteFailure) {
    guard version < self.version else { return }
    try database.transaction { () throws(SQLiteFailure) in
      for statement in steps[version...].joined() { try database.run(statement) }
      // A pragma takes no bound values; these are numbers of ours.
      try database.run("PRAGMA application_id=\(Self.application)")
      try database.run("PRAGMA user_version=\(self.version)")
    }
  }
}
