// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// The file in which a daemon keeps what must survive, open for this process alone.
///
/// Nothing is ever repaired or begun anew without being asked: a file that cannot be read is left
/// as it is, and the error says what to do. A link is followed. The log of changes is beside the
/// file, with the ending `-wal`; it belongs to the store as much as the file, until the store is
/// closed.
public final class StoreFile {
  /// The path as it was given.
  public var path: String { place.path }
  private let place: StoreLocation
  private let database: SQLiteConnection
  /// The file and its log, which must stay where they are.
  private let parts: [(path: String, identity: FileIdentity)]

  /// Opens a store, or makes an empty one if there is no file.
  ///
  /// A new file has the mode 0600, and folders that are missing are made with 0700.
  public convenience init(path: String) throws(StoreError) {
    try self.init(path: path, schema: .current)
  }

  init(path: String, schema: Schema) throws(StoreError) {
    let place = try StoreLocation(path)
    if !place.exists { try Self.make(place, schema) }
    guard let claim = InProcessFileLock(try place.identity(of: place.file)) else {
      throw .inUse(path, by: "this process, \(getpid())")
    }
    try place.checkHeader(known: schema.version)
    do throws(StoreError) {
      database = try Self.open(place, schema, claim)
    } catch .inUse {
      throw .inUse(path, by: place.user())
    }
    self.place = place
    // The log is new: its entry in the folder has to last, too.
    try place.reaching { () throws(SystemFailure) in try FileSystem.sync(place.directory) }
    // Not before: a layered file system may replace a file when it is first opened for writing.
    let log = "\(place.file)-wal"
    parts = [(place.file, try place.identity(of: place.file)), (log, try place.identity(of: log))]
  }

  /// Makes an empty store under another name first, so that no crash leaves half of one.
  private static func make(_ place: StoreLocation, _ schema: Schema) throws(StoreError) {
    for ending in ["-wal", "-journal"] {
      let rest = place.file + ending
      if let status = try? FileSystem.status(of: rest), status.size > 0 {
        throw .lostFile(place.path, rest)
      }
    }
    let draft = try place.reaching { () throws(SystemFailure) in
      try FileSystem.makeDraft(of: place.file)
    }
    defer { FileSystem.remove(draft) }
    try place.explaining { () throws(SQLiteFailure) in
      let database = try SQLiteConnection(path: draft)
      try database.run("PRAGMA journal_mode=MEMORY")
      try schema.migrate(database, from: 0)
    }
    try place.reaching { () throws(SystemFailure) in
      try FileSystem.sync(draft)
      do throws(SystemFailure) { try FileSystem.link(draft, as: place.file) } catch {
        // Somebody else was quicker, and most likely has it open.
        guard error.code == EEXIST else { throw error }
      }
      try FileSystem.sync(place.directory)
    }
  }

  /// Checks the whole database before anything is written to it.
  private static func open(
    _ place: StoreLocation, _ schema: Schema, _ claim: InProcessFileLock
  ) throws(StoreError) -> SQLiteConnection {
    let database = try place.explaining { () throws(SQLiteFailure) in
      let database = try SQLiteConnection(path: place.file, holding: claim)
      // Locks out other processes from the first read on, and needs no shared memory.
      try database.run("PRAGMA locking_mode=EXCLUSIVE")
      return database
    }
    // Changes in the log may have made it newer than its first bytes say.
    let version = try place.explaining { () throws(SQLiteFailure) in
      try database.version()
    }
    guard version <= schema.version else {
      throw .newer(place.path, version: version, known: schema.version)
    }
    guard version > 0 else { throw .damaged(place.path, "it has no schema version") }
    try place.explaining { () throws(SQLiteFailure) in
      try database.check()
      try database.run("PRAGMA temp_store=MEMORY")
      try database.run("PRAGMA journal_mode=WAL")
      try database.run("PRAGMA synchronous=FULL")
      // The first read opens the log, or makes it, and takes the lock for good.
      _ = try database.version()
      try schema.migrate(database, from: version)
      database.finishLogOnClose()
    }
    return database
  }

  /// Reads everything.
  public func contents() throws(StoreError) -> StoredState {
    try place.explaining { () throws(SQLiteFailure) in try database.contents() }
  }

  /// Reads everything of a store that cannot be written, with its log, and changes nothing.
  ///
  /// It takes no lock, so it is for a store that nobody else can write either. One of an earlier
  /// schema is refused, as it would have to be migrated.
  public static func contents(ofReadOnly path: String) throws(StoreError) -> StoredState {
    let (place, known) = (try StoreLocation(path), Schema.current.version)
    guard let claim = InProcessFileLock(try place.identity(of: place.file)) else {
      throw .inUse(path, by: "this process, \(getpid())")
    }
    try place.checkHeader(known: known, forWriting: false)
    let hasLog = ((try? FileSystem.status(of: "\(place.file)-wal"))?.size ?? 0) > 0
    let (database, version) = try place.explaining { () throws(SQLiteFailure) in
      let database = try SQLiteConnection(
        path: place.file, holding: claim, access: hasLog ? .readWithLog : .readAlone)
      // The log's index is then kept in memory, and not in a file.
      try database.run("PRAGMA locking_mode=EXCLUSIVE")
      return (database, try database.version())
    }
    guard version <= known else { throw .newer(path, version: version, known: known) }
    guard version == known else { throw .readOnly(path, "its schema has to be migrated") }
    return try place.explaining { () throws(SQLiteFailure) in
      try database.check()
      return try database.contents()
    }
  }

  /// Makes all of these changes, in their order, or none; they are on the disk when this returns.
  ///
  /// After `StoreError.failed` nobody knows what the disk has kept: the changes may be there after
  /// a crash, all or none.
  public func write(_ changes: [StoreChange]) throws(StoreError) {
    for change in changes { try change.check() }
    guard !changes.isEmpty else { return }
    for part in parts {
      guard let status = try? FileSystem.status(of: part.path), status.identity == part.identity
      else { throw .moved(path) }
    }
    try place.explaining { () throws(SQLiteFailure) in
      try database.transaction { () throws(SQLiteFailure) in
        for change in changes { try database.apply(change) }
      }
    }
  }
}
