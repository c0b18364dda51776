// SPDX-License-Identifier: Apache-2.0

import CSQLite
import Workloads

/// An SQLite database: a stopped daemon's store, or a baseline for comparison.
///
/// Proof of safety: the handle is valid from the end of `init` to `deinit` and never escapes this
/// non-`Sendable` class. Each statement is finalised by the call that prepared it, and error
/// messages are copied before the next SQLite call.
@safe final class Database {
  private let handle: OpaquePointer?

  init(path: String) throws(ScenarioError) {
    var opened: OpaquePointer?
    let result: Int32 = unsafe sqlite3_open(path, &opened)
    unsafe handle = opened
    guard result == SQLITE_OK else { throw failure }
  }

  deinit { unsafe sqlite3_close(handle) }

  private var failure: ScenarioError {
    ScenarioError(.failed, "SQLite: \(unsafe String(cString: sqlite3_errmsg(handle)))")
  }

  func run(_ statements: String) throws(ScenarioError) {
    guard unsafe sqlite3_exec(handle, statements, nil, nil, nil) == SQLITE_OK else { throw failure }
  }

  /// The first column of a query's rows.
  func numbers(_ query: String) throws(ScenarioError) -> [Int] {
    var statement: OpaquePointer?
    guard unsafe sqlite3_prepare_v2(handle, query, -1, &statement, nil) == SQLITE_OK else {
      throw failure
    }
    defer { unsafe sqlite3_finalize(statement) }
    var found: [Int] = []
    while unsafe sqlite3_step(statement) == SQLITE_ROW {
      found.append(Int(unsafe sqlite3_column_int64(statement, 0)))
    }
    return found
  }
}
