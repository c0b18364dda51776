// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import Glibc
internal import Posix

/// An SQLite column value or statement parameter.
enum SQLiteValue: Equatable {
  case null
  case integer(Int64)
  case text(String)
  case blob([UInt8])
}

/// An error returned by SQLite.
struct SQLiteFailure: Error, Equatable {
  /// The extended result code; the low 8 bits are the primary one.
  let code: Int32
  /// The underlying errno; 0 or stale if no system call failed.
  let systemError: Int32
  let message: String

  /// Creates an `SQLITE_CORRUPT` error for invalid store contents.
  static func damage(_ what: String) -> SQLiteFailure {
    SQLiteFailure(code: SQLITE_CORRUPT, systemError: 0, message: what)
  }

  /// Converts the failure to a `StoreError` for the store at `path`.
  func storeError(_ path: String) -> StoreError {
    switch code & 0xFF {
    case SQLITE_BUSY, SQLITE_LOCKED: return .inUse(path, by: nil)
    case SQLITE_FULL: return .full(path)
    case SQLITE_READONLY, SQLITE_PERM: return .readOnly(path, message)
    case SQLITE_IOERR, SQLITE_CANTOPEN: break
    case SQLITE_NOMEM, SQLITE_INTERRUPT: return .failed(path, message)
    default: return .damaged(path, message)
    }
    // SQLITE_IOERR_SHORT_READ, whose macro Swift does not see.
    if code == SQLITE_IOERR | 2 << 8 { return .damaged(path, "it is truncated") }
    let reason = systemError == 0 ? message : Errno(systemError).description
    switch systemError {
    case ENOSPC, EDQUOT: return .full(path)
    case EACCES, EPERM, EROFS: return .readOnly(path, reason)
    default: return .failed(path, reason)
    }
  }
}
