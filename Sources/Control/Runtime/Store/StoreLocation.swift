// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Posix
internal import Synchronization

/// A store's resolved path, with helpers that convert failures to `StoreError`.
struct StoreLocation {
  /// The configured path, used in error messages.
  let path: String
  /// The absolute path with symlinks resolved. The WAL is next to it.
  let file: String
  let directory: String
  /// Whether the file existed when the path was resolved.
  let exists: Bool

  /// The path length limit: SQLite's 512 bytes less its suffixes and 11 for a temporary name.
  static let pathMax = 480

  /// Resolves the path, creating missing parent directories.
  init(_ path: String) throws(StoreError) {
    guard !path.isEmpty, !path.utf8.contains(0) else {
      throw .unreachable(path, "the path is empty or has a zero byte")
    }
    let status: FileStatus?
    do throws(Errno) { status = try Files.status(of: path) } catch {
      guard error.code == ENOENT else { throw Self.explain(error, path) }
      guard Files.linkTarget(of: path) == nil else { throw .brokenLink(path) }
      status = nil
    }
    guard status?.isFile != false else { throw .noFile(path) }
    self.path = path
    exists = status != nil
    do throws(Errno) {
      file = exists ? try Files.resolve(path) : try Self.placeOfNew(path)
    } catch { throw Self.explain(error, path) }
    guard file.utf8.count <= Self.pathMax else { throw .longPath(path) }
    directory = Self.split(file).directory
  }

  private static func placeOfNew(_ path: String) throws(Errno) -> String {
    let (directory, name) = split(path)
    guard !["", ".", ".."].contains(name) else { throw Errno(EISDIR) }
    try makeDirectories(directory)
    let resolved = try Files.resolve(directory)
    return resolved == "/" ? "/\(name)" : "\(resolved)/\(name)"
  }

  /// Creates a directory and its parents, syncing each.
  static func makeDirectories(_ directory: String) throws(Errno) {
    var missing: [String] = []
    var current = directory
    while true {
      do throws(Errno) {
        _ = try Files.status(of: current)
        break
      } catch {
        guard error.code == ENOENT, Files.linkTarget(of: current) == nil else { throw error }
        missing.append(current)
        current = split(current).directory
      }
    }
    for directory in missing.reversed() {
      try Files.makeDirectory(directory, mode: 0o700)
      try Files.sync(split(directory).directory)
    }
  }

  /// Splits a path at its last slash.
  static func split(_ path: String) -> (directory: String, name: String) {
    guard let slash = path.lastIndex(of: "/") else { return (".", path) }
    let directory = path[..<slash]
    return (directory.isEmpty ? "/" : String(directory), String(path[path.index(after: slash)...]))
  }
}

extension StoreLocation {
  /// Runs `body`, converting SQLite errors to `StoreError`.
  func explaining<Value>(
    _ body: () throws(SQLiteFailure) -> Value
  ) throws(StoreError) -> Value {
    do throws(SQLiteFailure) { return try body() } catch { throw error.storeError(path) }
  }

  /// Runs `body`, converting system call errors to `StoreError`.
  func reaching<Value>(
    _ body: () throws(Errno) -> Value
  ) throws(StoreError) -> Value {
    do throws(Errno) { return try body() } catch { throw Self.explain(error, path) }
  }

  func identity(of file: String) throws(StoreError) -> FileIdentity {
    try reaching { () throws(Errno) in try Files.status(of: file).identity }
  }

  private static func explain(_ failure: Errno, _ path: String) -> StoreError {
    switch failure.code {
    case EACCES, EPERM, EROFS: .readOnly(path, failure.description)
    case ENOSPC, EDQUOT: .full(path)
    case ENAMETOOLONG: .longPath(path)
    case EISDIR: .noFile(path)
    case EIO: .failed(path, failure.description)
    default: .unreachable(path, failure.description)
    }
  }

  /// Describes the process that has locked the database. This releases our own POSIX locks, so use
  /// no connection to it afterwards.
  func user() -> String? {
    // SQLite's lock bytes, at a fixed offset regardless of file size.
    FileSystem.holder(ofLockOn: file, from: 0x4000_0000, count: 512)
  }

  /// Validates the SQLite header's magic, application ID and schema version.
  func checkHeader(known: Int, forWriting: Bool = true) throws(StoreError) {
    let header = try reaching { () throws(Errno) in
      try Files.read(file, limit: 100, flags: (forWriting ? O_RDWR : O_RDONLY) | O_NONBLOCK)
    }
    guard !header.isEmpty else { throw .damaged(path, "it is empty") }
    guard header.starts(with: "SQLite format 3\0".utf8) else { throw .foreign(path) }
    guard header.count == 100 else { throw .damaged(path, "it is truncated") }
    func number(at offset: Int) -> Int {
      header[offset..<offset + 4].reduce(0) { $0 << 8 | Int($1) }
    }
    guard number(at: 68) == Schema.application else { throw .foreign(path) }
    let version = number(at: 60)
    guard version <= known else { throw .newer(path, version: version, known: known) }
  }
}

/// Prevents this process from opening a file twice, as POSIX locks exclude only other processes.
final class InProcessFileLock: Sendable {
  private static let claimed = Mutex<Set<FileIdentity>>([])
  let identity: FileIdentity

  init?(_ identity: FileIdentity) {
    let isFree = Self.claimed.withLock { $0.insert(identity).inserted }
    guard isFree else { return nil }
    self.identity = identity
  }

  deinit { _ = Self.claimed.withLock { $0.remove(identity) } }
}
