// SPDX-License-Identifier: Apache-2.0

/// An error in opening, reading or writing a store.
///
/// The first value of most cases is the configured path. A file that fails to open is left
/// unmodified.
public enum StoreError: Error, Equatable, Sendable {
  /// The path cannot be accessed, for the given reason.
  case unreachable(String, String)
  /// The path is not a regular file.
  case noFile(String)
  /// The path exceeds SQLite's length limit.
  case longPath(String)
  /// The path is a dangling symlink.
  case brokenLink(String)
  /// The database is missing, but its WAL or journal (the second value) exists.
  case lostFile(String, String)
  /// The file or its directory is not writable, for the given reason.
  case readOnly(String, String)
  /// The disk is full.
  case full(String)
  /// The file is not a Weft database.
  case foreign(String)
  /// The database is corrupt. The second value says how.
  case damaged(String, String)
  /// The file's schema version is above the highest supported one.
  case newer(String, version: Int, known: Int)
  /// The file is already open, in the given process if known.
  case inUse(String, by: String?)
  /// The file was moved or removed while it was in use.
  case moved(String)
  /// The contents changed between a read-only open and the first write.
  case exchanged(String)
  /// An I/O error, with the path and the reason.
  case failed(String, String)
  /// A change failed validation.
  case invalid(String)
  /// The write queue is full.
  case overloaded
  case closed
}

extension StoreError: CustomStringConvertible {
  public var description: String {
    switch self {
    case .unreachable(let path, let reason):
      "the store \(path) cannot be opened (\(reason)); give the path of a file that weftd can reach"
    case .noFile(let path):
      "the store \(path) is a directory or a device; specify a regular file"
    case .longPath(let path):
      "the path of the store, \(path.prefix(40))…, is too long; without links it may have"
        + " \(StoreLocation.pathMax) bytes"
    case .brokenLink(let path):
      "the store \(path) is a dangling symlink; mount its target or remove the link"
    case .lostFile(let path, let rest):
      "the store \(path) is missing, but its journal \(rest) exists; restore the store, or remove "
        + "\(rest) to start with an empty store"
    case .readOnly(let path, let reason):
      """
      the store \(path) cannot be written (\(reason)); give weftd write access to the file and its \
      directory
      """
    case .full(let path):
      "the disk with the store \(path) is full; free some space"
    case .foreign(let path):
      "\(path) is not a Weft store, or its header is damaged; use another path, or move the file "
        + "away to start with an empty store"
    case .damaged(let path, let what):
      "the store \(path) is damaged (\(what)); restore a backup, or move it and \(path)-wal away "
        + "to start with an empty store"
    case .newer(let path, let version, let known):
      "the store \(path) was written by a newer Weft (schema version \(version), supported: 1 to "
        + "\(known)); reinstall that version or use another path"
    case .inUse(let path, let user):
      "the store \(path) is in use by \(user ?? "another process"); stop that first, or give each"
        + " weftd a store of its own"
    case .moved(let path):
      "the store \(path) was moved or removed while weftd used it; put it back if it was moved,"
        + " and restart weftd"
    case .exchanged(let path):
      "the store \(path) is not the one that weftd started with, and is left alone; restart weftd"
    case .failed(let path, let reason):
      "the store \(path) could not be read or written (\(reason)); check the disk and the kernel "
        + "log"
    case .invalid(let reason): "this cannot be stored: \(reason)"
    case .overloaded:
      "the store's write queue is full; try again, and check whether its disk is slow"
    case .closed: "the store is closed, as weftd is stopping"
    }
  }
}
