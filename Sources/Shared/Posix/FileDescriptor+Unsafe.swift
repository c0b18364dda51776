// SPDX-License-Identifier: Apache-2.0

public import Glibc

/// A failed system call.
public struct Errno: Error, Equatable, Sendable, CustomStringConvertible {
  public let code: Int32

  public init(_ code: Int32 = errno) { self.code = code }

  public var description: String { unsafe String(cString: strerror(code)) }

  /// Runs a call that returns −1 and sets `errno` on failure, retrying on `EINTR`.
  @discardableResult
  public static func check<Result: SignedInteger>(_ call: () -> Result) throws(Errno) -> Result {
    while true {
      let result: Result = call()
      if result >= 0 { return result }
      if errno != EINTR { throw Errno() }
    }
  }
}

/// A uniquely owned file descriptor, closed on deinit.
///
/// Sound: strings and buffers are passed to the kernel only for one call, with their true length.
public struct FileDescriptor: ~Copyable, Sendable {
  /// Valid for the lifetime of this value.
  public let rawValue: Int32

  /// Takes ownership of a descriptor, which the caller must not close.
  public init(owning rawValue: Int32) { self.rawValue = rawValue }

  deinit { close(rawValue) }

  /// Opens `path`; `O_CLOEXEC` is added to `flags`.
  public static func opening(
    _ path: String, _ flags: Int32 = O_RDONLY, mode: mode_t = 0o600
  ) throws(Errno) -> FileDescriptor {
    FileDescriptor(owning: try Errno.check { unsafe open(path, flags | O_CLOEXEC, mode) })
  }

  /// Returns a second descriptor for a file that somebody else owns, such as standard input.
  public static func duplicating(_ number: Int32) throws(Errno) -> FileDescriptor {
    FileDescriptor(owning: try Errno.check { fcntl(number, F_DUPFD_CLOEXEC, 3) })
  }

  /// Opens or creates a file, and holds an exclusive `flock` until the descriptor is closed.
  public static func locking(_ path: String, isWaiting: Bool) throws(Errno) -> FileDescriptor {
    let file: FileDescriptor = try opening(path, O_WRONLY | O_CREAT | O_NOFOLLOW)
    try Errno.check { flock(file.rawValue, isWaiting ? LOCK_EX : LOCK_EX | LOCK_NB) }
    return file
  }

  /// Leaves the descriptor open for the rest of the process, and returns its number.
  @discardableResult
  public consuming func leak() -> Int32 {
    let number: Int32 = rawValue
    discard self
    return number
  }

  /// Reads until EOF, or until `limit` bytes are read.
  public func read(limit: Int) throws(Errno) -> [UInt8] {
    var bytes: [UInt8] = []
    var piece = [UInt8](repeating: 0, count: min(limit, 1 << 16))
    while bytes.count < limit {
      let wanted: Int = min(piece.count, limit - bytes.count)
      let count: Int = try Errno.check { unsafe Glibc.read(rawValue, &piece, wanted) }
      if count == 0 { break }
      bytes += piece[..<count]
    }
    return bytes
  }

  /// Writes all bytes; in one call if the file accepts them, as /proc/sys requires.
  public func write(_ bytes: [UInt8]) throws(Errno) {
    var rest: ArraySlice<UInt8> = bytes[...]
    while !rest.isEmpty {
      let count: Int = try Errno.check {
        unsafe rest.withUnsafeBytes { unsafe Glibc.write(rawValue, $0.baseAddress, $0.count) }
      }
      guard count > 0 else { throw Errno(ENOSPC) }
      rest = rest.dropFirst(count)
    }
  }

  public func status() throws(Errno) -> FileStatus {
    try FileStatus { unsafe fstat(rawValue, &$0) }
  }
}
