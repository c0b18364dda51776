// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Posix

/// The daemon's SQLite database, opened exclusively.
///
/// An unreadable file is reported and never repaired or recreated. Symlinks are followed. The
/// adjacent `-wal` file is part of the store until it is closed.
public final class StoreDatabase {
  /// The configured path, with symlinks unresolved.
  public var path: String { location.path }
  private let location: StoreLocation
  private let database: SQLiteConnection
  /// The identities of the database and WAL, used to detect that they were moved.
  private let parts: [(path: String, identity: FileIdentity)]

  /// Opens or creates a store. A new file gets mode 0600, and missing directories 0700.
  public convenience init(path: String) throws(StoreError) {
    try self.init(path: path, schema: .current)
  }

  init(path: String, schema: Schema) throws(StoreError) {
    let location = try StoreLocation(path)
    if !location.exists { try Self.make(location, schema) }
    guard let claim = InProcessFileLock(try location.identity(of: location.file)) else {
      throw .inUse(path, by: "this process, \(getpid())")
    }
    try location.checkHeader(known: schema.version)
    do throws(StoreError) {
      database = try Self.open(location, schema, claim)
    } catch .inUse {
      throw .inUse(path, by: location.user())
    }
    self.location = location
    // Make the new WAL's directory entry durable.
    try location.reaching { () throws(Errno) in try Files.sync(location.directory) }
    // Only now: overlayfs may copy a file up when it is first opened for writing.
    let log = "\(location.file)-wal"
    parts = [
      (location.file, try location.identity(of: location.file)),
      (log, try location.identity(of: log)),
    ]
  }

  /// Creates an empty store atomically, through a temporary file.
  private static func make(_ location: StoreLocation, _ schema: Schema) throws(StoreError) {
    for ending in ["-wal", "-journal"] {
      let rest = location.file + ending
      if let status = try? Files.status(of: rest), status.size > 0 {
        throw .lostFile(location.path, rest)
      }
    }
    let draft = try location.reaching { () throws(Errno) in
      try FileSystem.makeTemporaryFile(of: location.file)
    }
    defer { Files.remove(draft) }
    try location.explaining { () throws(SQLiteFailure) in
      let database = try SQLiteConnection(path: draft)
      try database.run("PRAGMA journal_mode=MEMORY")
      try schema.migrate(database, from: 0)
    }
    try location.reaching { () throws(Errno) in
      try Files.sync(draft)
      do throws(Errno) { try FileSystem.link(draft, as: location.file) } catch {
        // Another process created it first and probably has it open.
        guard error.code == EEXIST else { throw error }
      }
      try Files.sync(location.directory)
    }
  }

  /// Opens the database and checks its integrity before migrating it.
  private static func open(
    _ location: StoreLocation, _ schema: Schema, _ claim: InProcessFileLock
  ) throws(StoreError) -> SQLiteConnection {
    let database = try location.explaining { () throws(SQLiteFailure) in
      let database = try SQLiteConnection(path: location.file, holding: claim)
      // Locks out other processes from the first read on, and needs no shared memory.
      try database.run("PRAGMA locking_mode=EXCLUSIVE")
      return database
    }
    // The WAL may hold a newer schema version than the file header.
    let version = try location.explaining { () throws(SQLiteFailure) in
      try database.version()
    }
    guard version <= schema.version else {
      throw .newer(location.path, version: version, known: schema.version)
    }
    guard version > 0 else { throw .damaged(location.path, "it has no schema version") }
    try location.explaining { () throws(SQLiteFailure) in
      try database.check()
      try database.run("PRAGMA temp_store=MEMORY")
      try database.run("PRAGMA journal_mode=WAL")
      try database.run("PRAGMA synchronous=FULL")
      // The first read opens or creates the WAL and takes the lock permanently.
      _ = try database.version()
      try schema.migrate(database, from: version)
      database.finishLogOnClose()
    }
    return database
  }

  public func contents() throws(StoreError) -> StoredState {
    try location.explaining { () throws(SQLiteFailure) in try database.contents() }
  }

  /// Reads an unwritable store, including its WAL, without modifying it.
  ///
  /// No lock is taken, so there must be no other writer. Throws if the schema needs migration.
  public static func contents(ofReadOnly path: String) throws(StoreError) -> StoredState {
    let (location, known) = (try StoreLocation(path), Schema.current.version)
    guard let claim = InProcessFileLock(try location.identity(of: location.file)) else {
      throw .inUse(path, by: "this process, \(getpid())")
    }
    try location.checkHeader(known: known, forWriting: false)
    let hasLog = ((try? Files.status(of: "\(location.file)-wal"))?.size ?? 0) > 0
    let (database, version) = try location.explaining { () throws(SQLiteFailure) in
      let database = try SQLiteConnection(
        path: location.file, holding: claim, access: hasLog ? .readWithLog : .readAlone)
      // Keeps the WAL index in memory instead of a file.
      try database.run("PRAGMA locking_mode=EXCLUSIVE")
      return (database, try database.version())
    }
    guard version <= known else { throw .newer(path, version: version, known: known) }
    guard version == known else { throw .readOnly(path, "its schema has to be migrated") }
    return try location.explaining { () throws(SQLiteFailure) in
      try database.check()
      return try database.contents()
    }
  }

  /// Applies the changes in order in one durable transaction. After `StoreError.failed`, the
  /// transaction may or may not survive a crash.
  public func write(_ changes: [StoreChange]) throws(StoreError) {
    for change in changes { try change.check() }
    guard !changes.isEmpty else { return }
    for part in parts {
      guard let status = try? Files.status(of: part.path), status.identity == part.identity
      else { throw .moved(path) }
    }
    try location.explaining { () throws(SQLiteFailure) in
      try database.transaction { () throws(SQLiteFailure) in
        for change in changes { try database.apply(change) }
      }
    }
  }
}
