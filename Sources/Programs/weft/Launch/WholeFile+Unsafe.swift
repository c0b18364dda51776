// SPDX-License-Identifier: Apache-2.0

import Glibc

/// Small files, read and written in one piece.
///
/// Sound: the kernel's calls get texts and arrays that live for the call, with their own lengths,
/// and no descriptor is closed twice.
enum WholeFile {
  /// More than weftd takes of any file.
  private static let lengthMax: Int = 2 << 20

  /// The bytes of a file or a pipe; nil if there is none.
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

  /// Reads until the end.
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

  /// Writes a file so that a crash leaves the old one or the new one, never with a wider mode.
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
  }

  /// Makes a folder unless it is there.
  static func makeDirectory(_ path: String, mode: mode_t) throws {
    guard unsafe mkdir(path, mode) == 0 || errno == EEXIST else { throw failure("make", path) }
  }

  /// Waits for the lock in a folder, and has it until this program ends.
  static func lockUntilExit(directory: String) throws {
    try makeDirectory(directory, mode: 0o755)
    let path = "\(directory)/launch.lock"
    let file = unsafe open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
    guard file >= 0, flock(file, LOCK_EX) == 0 else { throw failure("lock", path) }
  }

  /// What the kernel has refused, as a sentence.
  static func failure(_ verb: String, _ path: String, code: Int32 = errno) -> LaunchFailure {
    let reason = unsafe String(cString: strerror(code))
    return LaunchFailure(
      "cannot \(verb) \(path): \(reason); fix that and try again",
      code: code == EACCES ? .permission : .failed)
  }
}
