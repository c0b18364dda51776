// SPDX-License-Identifier: Apache-2.0

public import Glibc

/// The device and inode numbers that identify a file on this machine.
public struct FileIdentity: Hashable, Sendable {
  public let device: UInt64
  public let inode: UInt64
}

/// The result of stat(2). Two values differ if the file was replaced or changed in between.
public struct FileStatus: Hashable, Sendable {
  public let identity: FileIdentity
  /// The file's type and permissions.
  public let mode: mode_t
  /// In bytes.
  public let size: Int
  /// When the contents last changed (`st_mtim`), since the Unix epoch.
  public let modifiedAt: Duration
  /// When the inode last changed (`st_ctim`), since the Unix epoch.
  public let changedAt: Duration

  public var isFile: Bool { mode & S_IFMT == S_IFREG }
  public var isDirectory: Bool { mode & S_IFMT == S_IFDIR }

  init(_ call: (inout stat) -> Int32) throws(Errno) {
    var facts = stat()
    try Errno.check { call(&facts) }
    identity = FileIdentity(device: UInt64(facts.st_dev), inode: UInt64(facts.st_ino))
    (mode, size) = (facts.st_mode, Int(facts.st_size))
    modifiedAt = .seconds(facts.st_mtim.tv_sec) + .nanoseconds(facts.st_mtim.tv_nsec)
    changedAt = .seconds(facts.st_ctim.tv_sec) + .nanoseconds(facts.st_ctim.tv_nsec)
  }
}

/// System calls on paths.
///
/// Sound: strings and buffers are passed for one call, with their true length. A directory is
/// closed by the function that opened it, and each entry is copied before the next is read.
public enum Files {
  /// Reads at most `limit` bytes. Without `O_NONBLOCK` in `flags`, waits for a FIFO's writer.
  public static func read(
    _ path: String, limit: Int, flags: Int32 = O_RDONLY | O_NONBLOCK
  ) throws(Errno) -> [UInt8] {
    try FileDescriptor.opening(path, flags).read(limit: limit)
  }

  /// Like `read`, decoded as UTF-8; nil on failure.
  public static func text(_ path: String, limit: Int) -> String? {
    (try? read(path, limit: limit)).map { String(decoding: $0, as: UTF8.self) }
  }

  /// Replaces a file atomically, and returns once the new contents and their name are on disk.
  /// The umask applies to `mode`.
  public static func replace(_ path: String, by bytes: [UInt8], mode: mode_t) throws(Errno) {
    let directory: String = path.lastIndex(of: "/").map { String(path[...$0]) } ?? ""
    // Drafts of killed processes may hold secrets.
    for name in entries(of: directory + ".") where (directory + name).hasPrefix("\(path).new-") {
      guard let pid = name.split(separator: "-").last.flatMap({ pid_t($0) }) else { continue }
      if pid == getpid() || (kill(pid, 0) != 0 && errno == ESRCH) { remove(directory + name) }
    }
    let draft: String = "\(path).new-\(getpid())"
    defer { remove(draft) }
    let file = try FileDescriptor.opening(draft, O_WRONLY | O_CREAT | O_EXCL, mode: mode)
    try file.write(bytes)
    try Errno.check { fsync(file.rawValue) }
    // Close before renaming: a binary cannot be executed while it is open for writing.
    _ = consume file
    try move(draft, to: path)
    // Some FUSE and network file systems cannot sync a directory.
    do { try sync(directory + ".") } catch { if error != Errno(EINVAL) { throw error } }
  }

  /// Follows symbolic links.
  public static func status(of path: String) throws(Errno) -> FileStatus {
    try FileStatus { unsafe stat(path, &$0) }
  }

  public static func exists(_ path: String) -> Bool { unsafe access(path, F_OK) == 0 }

  /// Returns the names in a directory; empty on failure.
  public static func entries(of path: String) -> [String] {
    guard let directory = unsafe opendir(path) else { return [] }
    defer { unsafe closedir(directory) }
    var names: [String] = []
    while let entry = unsafe readdir(directory) {
      let name: String = unsafe withUnsafeBytes(of: &entry.pointee.d_name) { bytes in
        unsafe String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
      }
      if name != ".", name != ".." { names.append(name) }
    }
    return names
  }

  /// Returns nil unless the path is a symbolic link, which may be dangling.
  public static func linkTarget(of path: String) -> String? {
    var target = [CChar](repeating: 0, count: Int(PATH_MAX))
    let count: Int = unsafe readlink(path, &target, target.count)
    guard count >= 0 else { return nil }
    return String(decoding: target[..<count].map(UInt8.init(bitPattern:)), as: UTF8.self)
  }

  /// Returns the absolute path with symbolic links resolved.
  public static func resolve(_ path: String) throws(Errno) -> String {
    guard let resolved = unsafe realpath(path, nil) else { throw Errno() }
    defer { unsafe free(resolved) }
    return unsafe String(cString: resolved)
  }

  /// Succeeds if the directory exists.
  public static func makeDirectory(_ path: String, mode: mode_t) throws(Errno) {
    guard unsafe mkdir(path, mode) == 0 || errno == EEXIST else { throw Errno() }
  }

  /// Renames a file, replacing any file at `target`.
  public static func move(_ path: String, to target: String) throws(Errno) {
    try Errno.check { unsafe rename(path, target) }
  }

  /// Creates a hard link. Fails if `target` exists.
  public static func link(_ path: String, at target: String) throws(Errno) {
    try Errno.check { unsafe Glibc.link(path, target) }
  }

  public static func remove(_ path: String) { unsafe unlink(path) }

  /// Calls fsync(2) on a file or directory.
  public static func sync(_ path: String) throws(Errno) {
    let file = try FileDescriptor.opening(path, O_RDONLY | O_NONBLOCK)
    try Errno.check { fsync(file.rawValue) }
  }
}
