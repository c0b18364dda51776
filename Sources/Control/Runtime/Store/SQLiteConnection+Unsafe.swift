// SPDX-License-Identifier: Apache-2.0

internal import CSQLite

/// An SQLite connection with a cache of prepared statements.
///
/// Sound: this object alone owns the connection and statements, and is not `Sendable`, so one
/// thread uses it at a time. Statements are reset after use, finalised before the connection
/// closes, and never leave this file. SQLite copies bound values, and results are copied before the
/// next step.
@safe
final class SQLiteConnection {
  private let database: OpaquePointer
  /// The prepared statements (`sqlite3_stmt`), by SQL text.
  private var statements: [String: OpaquePointer] = unsafe [:]
  /// Keeps this process from opening the file twice; nil if opened without that lock.
  private let claim: InProcessFileLock?

  /// The maximum row size in bytes: a record plus its key.
  private static let valueMax = Int32(StoreChange.recordMax + 4 * StoreChange.textMax)

  enum Access {
    case write
    /// Read-only, including the WAL. Takes no lock, which would need write access.
    case readWithLog
    /// Read-only, without reading or creating a WAL.
    case readAlone
    /// Read-only with locking, while another program may write.
    case readShared
  }

  /// Opens an existing database and holds `claim` until it is closed. Closing leaves the WAL
  /// untouched unless `finishLogOnClose` was called.
  init(
    path: String, holding claim: InProcessFileLock? = nil, access: Access = .write
  ) throws(SQLiteFailure) {
    var opened: OpaquePointer?
    let (name, mode): (String, Int32) =
      switch access {
      case .write: (path, SQLITE_OPEN_READWRITE)
      case .readShared: (path, SQLITE_OPEN_READONLY)
      case .readWithLog: (Self.uri(path, "vfs=unix-none"), SQLITE_OPEN_READONLY | SQLITE_OPEN_URI)
      case .readAlone: (Self.uri(path, "immutable=1"), SQLITE_OPEN_READONLY | SQLITE_OPEN_URI)
      }
    let flags = mode | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE
    let code = unsafe sqlite3_open_v2(name, &opened, flags, nil)
    guard code == SQLITE_OK, let database = unsafe opened else {
      let failure = unsafe SQLiteFailure(code, of: opened)
      unsafe sqlite3_close_v2(opened)
      throw failure
    }
    unsafe self.database = unsafe database
    self.claim = claim
    unsafe sqlite3_limit(
      database, SQLITE_LIMIT_LENGTH, access == .readShared ? 16 << 20 : Self.valueMax)
    unsafe csqlite_configure(database, SQLITE_DBCONFIG_DEFENSIVE, 1)
    unsafe csqlite_configure(database, SQLITE_DBCONFIG_TRUSTED_SCHEMA, 0)
    unsafe csqlite_configure(database, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1)
  }

  /// Makes queries wait for another program's lock.
  func setBusyTimeout(seconds: Int) {
    unsafe sqlite3_busy_timeout(database, Int32(clamping: seconds * 1000))
  }

  /// Builds a `file:` URI from an absolute path, percent-encoding every byte.
  private static func uri(_ path: String, _ parameter: String) -> String {
    let bytes = path.utf8.map { ($0 < 16 ? "%0" : "%") + String($0, radix: 16) }
    return "file:\(bytes.joined())?\(parameter)"
  }

  deinit {
    while let entry = unsafe statements.popFirst() { unsafe sqlite3_finalize(entry.value) }
    unsafe sqlite3_close_v2(database)
  }

  /// Makes closing the connection checkpoint and delete the WAL.
  func finishLogOnClose() {
    unsafe csqlite_configure(database, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 0)
  }

  /// Executes a statement with bound parameters.
  func run(_ sql: String, _ values: SQLiteValue...) throws(SQLiteFailure) {
    try rows(of: sql, with: values) { _ in }
  }

  /// Runs `body` in a transaction that is durable on return and rolled back on error.
  func transaction(_ body: () throws(SQLiteFailure) -> Void) throws(SQLiteFailure) {
    try run("BEGIN IMMEDIATE")
    do throws(SQLiteFailure) {
      try body()
      try run("COMMIT")
    } catch {
      // Some errors roll back automatically.
      if unsafe sqlite3_get_autocommit(database) == 0 { try? run("ROLLBACK") }
      throw error
    }
  }

  /// Calls `body` for each result row. `body` must not run the same query.
  func rows(
    of sql: String, with values: [SQLiteValue] = [],
    _ body: ([SQLiteValue]) throws(SQLiteFailure) -> Void
  ) throws(SQLiteFailure) {
    let statement = unsafe try prepared(sql)
    defer {
      unsafe sqlite3_reset(statement)
      unsafe sqlite3_clear_bindings(statement)
    }
    for (index, value) in values.enumerated() {
      let code = unsafe Self.bind(value, to: statement, at: Int32(truncatingIfNeeded: index + 1))
      guard code == SQLITE_OK else { throw unsafe SQLiteFailure(code, of: database) }
    }
    while true {
      let code = unsafe sqlite3_step(statement)
      if code == SQLITE_DONE { return }
      guard code == SQLITE_ROW else { throw unsafe SQLiteFailure(code, of: database) }
      var row: [SQLiteValue] = []
      let count = unsafe sqlite3_column_count(statement)
      for column in 0..<count {
        row.append(try unsafe Self.value(of: statement, at: column))
      }
      try body(row)
    }
  }

  private func prepared(_ sql: String) throws(SQLiteFailure) -> OpaquePointer {
    if let statement = unsafe statements[sql] { return unsafe statement }
    var made: OpaquePointer?
    let flags = UInt32(SQLITE_PREPARE_PERSISTENT)
    let code = unsafe sqlite3_prepare_v3(database, sql, -1, flags, &made, nil)
    guard code == SQLITE_OK, let statement = unsafe made else {
      throw unsafe SQLiteFailure(code, of: database)
    }
    unsafe statements[sql] = unsafe statement
    return unsafe statement
  }

  private static func bind(
    _ value: SQLiteValue, to statement: OpaquePointer, at index: Int32
  ) -> Int32 {
    switch value {
    case .null: return unsafe sqlite3_bind_null(statement, index)
    case .integer(let number): return unsafe sqlite3_bind_int64(statement, index, number)
    case .text(let text):
      return unsafe csqlite_bind_text(statement, index, text, UInt64(text.utf8.count))
    case .blob(let bytes):
      return unsafe csqlite_bind_blob(statement, index, bytes, UInt64(bytes.count))
    }
  }

  private static func value(
    of statement: OpaquePointer, at column: Int32
  ) throws(SQLiteFailure) -> SQLiteValue {
    switch unsafe sqlite3_column_type(statement, column) {
    case SQLITE_INTEGER: return .integer(unsafe sqlite3_column_int64(statement, column))
    case SQLITE_TEXT:
      let start = unsafe sqlite3_column_text(statement, column)
      let count = Int(unsafe sqlite3_column_bytes(statement, column))
      let bytes = unsafe UnsafeBufferPointer(start: start, count: count)
      guard let text = unsafe String(validating: bytes, as: UTF8.self) else {
        throw .damage("text that is not UTF-8")
      }
      return .text(text)
    case SQLITE_BLOB:
      let start = unsafe sqlite3_column_blob(statement, column)
      let count = Int(unsafe sqlite3_column_bytes(statement, column))
      return .blob(unsafe [UInt8](UnsafeRawBufferPointer(start: start, count: count)))
    default: return .null
    }
  }
}

extension SQLiteFailure {
  /// Captures the connection's last error after a call returned `code`.
  fileprivate init(_ code: Int32, of database: OpaquePointer?) {
    self.code = code
    systemError = unsafe database.map { unsafe sqlite3_system_errno($0) } ?? 0
    message = unsafe String(cString: sqlite3_errmsg(database))
  }
}
