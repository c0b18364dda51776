// SPDX-License-Identifier: Apache-2.0

/// A store could not be opened, read or written; says which file, and what to do.
///
/// The first value of most cases is the path as it was given. A file that could not be opened is as
/// it was.
public enum StoreError: Error, Equatable, Sendable {
  /// The kernel refuses the path, for this reason.
  case unreachable(String, String)
  /// The path is that of a folder, a device or a socket.
  case noFile(String)
  /// The path has more bytes than SQLite takes.
  case longPath(String)
  /// The path is that of a link to a file which does not exist.
  case brokenLink(String)
  /// The file is gone, but one with its last changes is there, whose name is the second value.
  case lostFile(String, String)
  /// The file or its folder cannot be written, for this reason.
  case readOnly(String, String)
  /// The disk is full.
  case full(String)
  /// It is no database, or another program's.
  case foreign(String)
  /// What is in the file makes no sense, in this respect.
  case damaged(String, String)
  /// A newer Weft wrote the file: its schema version, and the highest that is known here.
  case newer(String, version: Int, known: Int)
  /// Another process has the file open, or this one, once more; its name and number if known.
  case inUse(String, by: String?)
  /// The file was moved or removed while it was in use.
  case moved(String)
  /// The file holds something else than when it was read, before it could be written.
  case exchanged(String)
  /// Reading or writing failed, for this reason.
  case failed(String, String)
  /// No store takes this change.
  case invalid(String)
  /// More is waiting to be written than there is room for.
  case overloaded
  /// The store was closed before.
  case closed
}

extension StoreError: CustomStringConvertible {
  /// One sentence: what failed, where, and what to do.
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
