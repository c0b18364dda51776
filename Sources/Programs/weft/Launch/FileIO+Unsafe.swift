// SPDX-License-Identifier: Apache-2.0

import Glibc

/// Reads and writes small files in one piece.
///
/// Sound: system calls receive only strings and arrays that outlive the call, with their own
/// lengths. No descriptor is closed twice.
enum FileIO {
  /// In bytes; larger than any configuration or password file that weftd accepts.
  private static let lengthMax: Int = 2 << 20

  /// Reads a file or pipe; nil if it does not exist.
  static func read(_ path: String) throws -> [UInt8]? {
    let file = unsafe open(path, O_RDONLY | O_CLOEXEC)
    if file < 0, errno == ENOENT { return nil }
    guard file >= 0 else { throw failure("read", path) }
    defer { close(file) }
    return try rest(of: file, named: path)
  }

  /// The text of a file; empty if it cannot be read.
  static func text(_ path: String) -> String {
    String(decoding: (try? read(path)) ?? [], as: UTF8.self)
  }

  /// Returns the whole lines among the last `length` bytes of a file; nil if it cannot be read.
  static func tail(_ path: String, length: Int) -> String? {
    let file: Int32 = unsafe open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
    guard file >= 0 else { return nil }
    defer { close(file) }
    let isCut: Bool = lseek(file, -length, SEEK_END) > 0
    return (try? rest(of: file, named: path)).map { bytes in
      String(decoding: bytes.drop { isCut && $0 != UInt8(ascii: "\n") }, as: UTF8.self)
    }
  }

  /// Writes a new file that only its owner may read, or standard output for "-".
  static func create(_ path: String, with bytes: [UInt8]) throws {
    let flags: Int32 = O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC
    let file: Int32 = unsafe path == "-" ? dup(STDOUT_FILENO) : open(path, flags, 0o600)
    guard file >= 0 else { throw failure("write", path) }
    defer { close(file) }
    var rest: [UInt8] = bytes
    while !rest.isEmpty {
      let count: Int = unsafe write(file, rest, rest.count)
      guard count > 0 else {
        let error: LaunchFailure = failure("write", path)
        if path != "-" { unsafe unlink(path) }
        throw error
      }
      rest.removeFirst(count)
    }
  }

  /// Reads a descriptor to EOF.
  static func rest(of file: Int32, named name: String) throws -> [UInt8] {
    var bytes: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 4096)
    while bytes.count <= lengthMax {
      let count = unsafe Glibc.read(file, &buffer, buffer.count)
      if count == 0 { return bytes }
      guard count > 0 else { throw failure("read", name) }
      bytes += buffer[..<count]
    }
    throw failure("read", name, code: EFBIG)
  }

  /// Replaces a file atomically. The new contents are never more accessible than `mode`.
  static func replace(_ path: String, by bytes: [UInt8], mode: mode_t) throws {
    let part = "\(path).part"
    unsafe unlink(part)
    let file = unsafe open(part, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)
    guard file >= 0 else { throw failure("write", path) }
    defer {
      close(file)
      unsafe unlink(part)
    }
    let count = unsafe write(file, bytes, bytes.count)
    guard count == bytes.count else {
      throw failure("write", path, code: count < 0 ? errno : ENOSPC)
    }
    guard fsync(file) == 0, unsafe rename(part, path) == 0 else { throw failure("write", path) }
    // Make the new name durable: the caller may delete the only other copy of a key.
    let parent: String = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
    let directory: Int32 = unsafe open(parent, O_RDONLY | O_CLOEXEC)
    guard directory >= 0 else { return }
    fsync(directory)
    close(directory)
  }

  /// Returns the device and inode of a file, following links.
  static func identity(_ path: String) -> [UInt]? {
    var status = stat()
    return unsafe stat(path, &status) == 0 ? [status.st_dev, status.st_ino] : nil
  }

  /// Renames a file, replacing any file at `target`.
  static func move(_ path: String, to target: String) throws {
    guard unsafe rename(path, target) == 0 else { throw failure("rename", path) }
  }

  /// Returns the first of `path.~1~`, `path.~2~` and so on that does not exist.
  static func unusedName(after path: String) -> String {
    var number: Int = 1
    while unsafe access("\(path).~\(number)~", F_OK) == 0 { number += 1 }
    return "\(path).~\(number)~"
  }

  /// Returns the existing files that `unusedName` may have named.
  static func numberedNames(after path: String) -> [String] {
    (1...100).map { "\(path).~\($0)~" }.filter { unsafe access($0, F_OK) == 0 }
  }

  /// Renames a file to an unused name, and returns that name; nil if the file does not exist.
  @discardableResult
  static func setAside(_ path: String) throws -> String? {
    guard unsafe access(path, F_OK) == 0 else { return nil }
    let target: String = unusedName(after: path)
    try move(path, to: target)
    return target
  }

  /// Creates a directory if it does not exist.
  static func makeDirectory(_ path: String, mode: mode_t) throws {
    guard unsafe mkdir(path, mode) == 0 || errno == EEXIST else { throw failure("make", path) }
  }

  /// Blocks until it acquires the directory's `launch.lock`, which is held until exit.
  static func lockUntilExit(directory: String) throws {
    try makeDirectory(directory, mode: 0o755)
    let path = "\(directory)/launch.lock"
    let file = unsafe open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
    guard file >= 0, flock(file, LOCK_EX) == 0 else { throw failure("lock", path) }
  }

  /// Builds an error from a failed system call.
  static func failure(_ verb: String, _ path: String, code: Int32 = errno) -> LaunchFailure {
    let reason = unsafe String(cString: strerror(code))
    return LaunchFailure(
      "cannot \(verb) \(path): \(reason); fix that and try again",
      code: code == EACCES ? .permission : .failed)
  }
}
