// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// A failed system call.
struct SystemFailure: Error, Equatable {
  /// The `errno`.
  let code: Int32

  /// The `strerror` message.
  var reason: String { unsafe String(cString: strerror(code)) }
}

/// Identifies a file independently of its path.
struct FileIdentity: Hashable, Sendable {
  let device: UInt64
  let inode: UInt64
}

/// The file system calls that the store needs besides SQLite.
///
/// Sound: pointers refer to local values and are used for one call only; each descriptor is closed
/// by the function that opens it.
///
/// Closing any descriptor releases all of the process's POSIX locks on that file, so never open a
/// database here while a connection to it exists.
enum FileSystem {
  struct Status {
    let identity: FileIdentity
    let isFile: Bool
    let isDirectory: Bool
    let size: Int
  }

  static func status(of path: String) throws(SystemFailure) -> Status {
    var status = stat()
    try check(unsafe stat(path, &status))
    let kind = status.st_mode & S_IFMT
    return Status(
      identity: FileIdentity(device: UInt64(status.st_dev), inode: UInt64(status.st_ino)),
      isFile: kind == S_IFREG, isDirectory: kind == S_IFDIR, size: Int(status.st_size))
  }

  /// Whether the path is a symlink, even a dangling one.
  static func isLink(_ path: String) -> Bool {
    var status = stat()
    return unsafe lstat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFLNK
  }

  /// Returns the absolute path with symlinks resolved.
  static func resolve(_ path: String) throws(SystemFailure) -> String {
    guard let resolved = unsafe realpath(path, nil) else { throw SystemFailure(code: errno) }
    defer { unsafe free(resolved) }
    return unsafe String(cString: resolved)
  }

  /// Creates a directory with mode 0700, unless it exists.
  static func makeDirectory(_ path: String) throws(SystemFailure) {
    guard unsafe mkdir(path, 0o700) != 0, errno != EEXIST else { return }
    throw SystemFailure(code: errno)
  }

  /// Creates an empty temporary file with mode 0600 next to `path`, and returns its path.
  static func makeTemporaryFile(of path: String) throws(SystemFailure) -> String {
    var name = Array("\(path).new-XXXXXX".utf8CString)
    let descriptor = unsafe mkstemp(&name)
    guard descriptor >= 0 else { throw SystemFailure(code: errno) }
    close(descriptor)
    return String(decoding: name.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }

  /// Creates a hard link. Fails if `name` exists.
  static func link(_ path: String, as name: String) throws(SystemFailure) {
    try check(unsafe Glibc.link(path, name))
  }

  /// Whether `stat` fails with `ENOENT`.
  static func isMissing(_ path: String) -> Bool {
    do throws(SystemFailure) { _ = try status(of: path) } catch { return error.code == ENOENT }
    return false
  }

  static func remove(_ path: String) { unsafe unlink(path) }

  /// Calls `fsync` on a file or directory.
  static func sync(_ path: String) throws(SystemFailure) {
    let descriptor = try open(path, O_RDONLY)
    defer { close(descriptor) }
    try check(fsync(descriptor))
  }

  /// Reads the first bytes of a file. With `forWriting`, also checks that it is writable.
  static func beginning(
    of path: String, count: Int, forWriting: Bool
  ) throws(SystemFailure) -> [UInt8] {
    try read(path, forWriting ? O_RDWR : O_RDONLY, count: count)
  }

  /// Describes the process that holds a POSIX lock on a byte range, if any.
  static func holder(ofLockOn path: String, from start: Int, count: Int) -> String? {
    guard let descriptor = try? open(path, O_RDWR) else { return nil }
    defer { close(descriptor) }
    var lock = flock()
    lock.l_type = Int16(F_WRLCK)
    lock.l_whence = Int16(SEEK_SET)
    lock.l_start = start
    lock.l_len = count
    let result = unsafe withUnsafeMutablePointer(to: &lock) { pointer in
      unsafe fcntl(descriptor, F_GETLK, UnsafeMutableRawPointer(pointer))
    }
    // A process in another PID namespace is reported as 0.
    guard result == 0, lock.l_type != Int16(F_UNLCK), lock.l_pid > 0 else { return nil }
    return name(ofProcess: lock.l_pid)
  }

  /// Formats a process as in `weftd, process 1234`.
  static func name(ofProcess process: Int32) -> String {
    let bytes = (try? read("/proc/\(process)/comm", O_RDONLY, count: 64)) ?? []
    let name = String(decoding: bytes.prefix { $0 != UInt8(ascii: "\n") }, as: UTF8.self)
    return name.isEmpty ? "process \(process)" : "\(name), process \(process)"
  }

  private static func read(
    _ path: String, _ flags: Int32, count: Int
  ) throws(SystemFailure) -> [UInt8] {
    let descriptor = try open(path, flags)
    defer { close(descriptor) }
    var bytes = [UInt8](repeating: 0, count: count)
    let result = unsafe pread(descriptor, &bytes, count, 0)
    guard result >= 0 else { throw SystemFailure(code: errno) }
    return Array(bytes.prefix(result))
  }

  private static func open(_ path: String, _ flags: Int32) throws(SystemFailure) -> Int32 {
    let descriptor = unsafe Glibc.open(path, flags | O_CLOEXEC | O_NONBLOCK)
    guard descriptor >= 0 else { throw SystemFailure(code: errno) }
    return descriptor
  }

  private static func check(_ result: Int32) throws(SystemFailure) {
    guard result == 0 else { throw SystemFailure(code: errno) }
  }
}
