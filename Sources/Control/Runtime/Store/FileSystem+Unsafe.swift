// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Posix

/// The file system calls that only the store needs.
///
/// Sound: pointers refer to local values and are used for one call only; each descriptor is closed
/// by the function that opens it.
///
/// Closing any descriptor releases all of the process's POSIX locks on that file, so never open a
/// database here while a connection to it exists.
enum FileSystem {
  /// Creates an empty temporary file with mode 0600 next to `path`, and returns its path.
  static func makeTemporaryFile(of path: String) throws(Errno) -> String {
    var name = Array("\(path).new-XXXXXX".utf8CString)
    let descriptor = unsafe mkstemp(&name)
    guard descriptor >= 0 else { throw Errno() }
    close(descriptor)
    return String(decoding: name.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }

  /// Creates a hard link. Fails if `name` exists.
  static func link(_ path: String, as name: String) throws(Errno) {
    try Errno.check { unsafe Glibc.link(path, name) }
  }

  /// Whether `stat` fails with `ENOENT`.
  static func isMissing(_ path: String) -> Bool {
    do throws(Errno) { _ = try Files.status(of: path) } catch { return error.code == ENOENT }
    return false
  }

  /// Describes the process that holds a POSIX lock on a byte range, if any.
  static func holder(ofLockOn path: String, from start: Int, count: Int) -> String? {
    guard let file = try? FileDescriptor.opening(path, O_RDWR | O_NONBLOCK) else { return nil }
    var lock = flock()
    lock.l_type = Int16(F_WRLCK)
    lock.l_whence = Int16(SEEK_SET)
    lock.l_start = start
    lock.l_len = count
    let result = unsafe withUnsafeMutablePointer(to: &lock) { pointer in
      unsafe fcntl(file.rawValue, F_GETLK, UnsafeMutableRawPointer(pointer))
    }
    // A process in another PID namespace is reported as 0.
    guard result == 0, lock.l_type != Int16(F_UNLCK), lock.l_pid > 0 else { return nil }
    let process: Int32 = lock.l_pid
    let name = (Files.text("/proc/\(process)/comm", limit: 64) ?? "").prefix { $0 != "\n" }
    return name.isEmpty ? "process \(process)" : "\(name), process \(process)"
  }
}
