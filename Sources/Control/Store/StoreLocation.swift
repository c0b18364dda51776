// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Synchronization

/// Where a store is, and how its errors are told.
struct StoreLocation {
  /// The path as it was given, which errors name.
  let path: String
  /// The absolute path without links: beside it SQLite keeps its log.
  let file: String
  /// The folder that `file` is in.
  let directory: String
  /// Whether the file was there before.
  let exists: Bool

  /// SQLite takes 512 bytes with its own endings; a draft has 11 more.
  static let pathMax = 480

  /// Finds the file, or makes the folder that it will be in.
  init(_ path: String) throws(StoreError) {
    guard !path.isEmpty, !path.utf8.contains(0) else {
      throw .unreachable(path, "the path is empty or has a zero byte")
    }
    let status: FileSystem.Status?
    do throws(SystemFailure) { status = try FileSystem.status(of: path) } catch {
      guard error.code == ENOENT else { throw Self.explain(error, path) }
      guard !FileSystem.isLink(path) else { throw .brokenLink(path) }
      status = nil
    }
    guard status?.isFile != false else { throw .noFile(path) }
    self.path = path
    exists = status != nil
    do throws(SystemFailure) {
      file = exists ? try FileSystem.resolve(path) : try Self.placeOfNew(path)
    } catch { throw Self.explain(error, path) }
    guard file.utf8.count <= Self.pathMax else { throw .longPath(path) }
    directory = Self.split(file).directory
  }

  private static func placeOfNew(_ path: String) throws(SystemFailure) -> String {
    let (directory, name) = split(path)
    guard !["", ".", ".."].contains(name) else { throw SystemFailure(code: EISDIR) }
    try makeDirectories(directory)
    let resolved = try FileSystem.resolve(directory)
    return resolved == "/" ? "/\(name)" : "\(resolved)/\(name)"
  }

  /// Makes a folder and those above it, each durable before the next.
  private static func makeDirectories(_ directory: String) throws(SystemFailure) {
    var missing: [String] = []
    var current = directory
    while true {
      do throws(SystemFailure) {
        _ = try FileSystem.status(of: current)
        break
      } catch {
        guard error.code == ENOENT, !FileSystem.isLink(current) else { throw error }
        missing.append(current)
        current = split(current).directory
      }
    }
    for directory in missing.reversed() {
      try FileSystem.makeDirectory(directory)
      try FileSystem.sync(split(directory).directory)
    }
  }

  /// The part before the last slash, and the part after it.
  private static func split(_ path: String) -> (directory: String, name: String) {
    guard let slash = path.lastIndex(of: "/") else { return (".", path) }
    let directory = path[..<slash]
    return (directory.isEmpty ? "/" : String(directory), String(path[path.index(after: slash)...]))
  }
}

extension StoreLocation {
  /// Runs calls of SQLite, and tells what fails as an error of this store.
  func explaining<Value>(
    _ body: () throws(SQLiteFailure) -> Value
  ) throws(StoreError) -> Value {
    do throws(SQLiteFailure) { return try body() } catch { throw error.storeError(path) }
  }

  /// Runs calls of the kernel, and tells what fails as an error of this store.
  func reaching<Value>(
    _ body: () throws(SystemFailure) -> Value
  ) throws(StoreError) -> Value {
    do throws(SystemFailure) { return try body() } catch { throw Self.explain(error, path) }
  }

  /// What tells one of the store's files from others.
  func identity(of file: String) throws(StoreError) -> FileIdentity {
    try reaching { () throws(SystemFailure) in try FileSystem.status(of: file).identity }
  }

  private static func explain(_ failure: SystemFailure, _ path: String) -> StoreError {
    switch failure.code {
    case EACCES, EPERM, EROFS: .readOnly(path, failure.reason)
    case ENOSPC, EDQUOT: .full(path)
    case ENAMETOOLONG: .longPath(path)
    case EISDIR: .noFile(path)
    case EIO: .failed(path, failure.reason)
    default: .unreachable(path, failure.reason)
    }
  }

  /// Who has the file locked.
  ///
  /// This ends locks of this process, so that no connection with the file is used afterwards.
  func user() -> String? {
    // The bytes that SQLite locks, whatever the size of the file.
    FileSystem.holder(ofLockOn: file, from: 0x4000_0000, count: 512)
  }

  /// Refuses a file that is no store, or one that this version does not know, by its first bytes.
  func checkHeader(known: Int, forWriting: Bool = true) throws(StoreError) {
    let header = try reaching { () throws(SystemFailure) in
      try FileSystem.beginning(of: file, count: 100, forWriting: forWriting)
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

/// The sole right of this process to open a file, as the kernel's locks keep out others only.
final class InProcessFileLock: Sendable {
  private static let claimed = Mutex<Set<FileIdentity>>([])
  let identity: FileIdentity

  /// Nil if the file is in use by this process.
  init?(_ identity: FileIdentity) {
    let isFree = Self.claimed.withLock { $0.insert(identity).inserted }
    guard isFree else { return nil }
    self.identity = identity
  }

  deinit { _ = Self.claimed.withLock { $0.remove(identity) } }
}
