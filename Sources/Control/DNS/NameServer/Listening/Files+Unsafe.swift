// SPDX-License-Identifier: Apache-2.0

internal import Glibc

// File and directory access through libc.
//
// Proof of safety: buffers are passed with their true length and only for the duration of a call. A
// directory is closed by the function that opened it, and each entry is copied before the next is
// read.

/// Reads up to `limit` bytes of a file. Returns nil on failure.
func readFile(_ path: String, limit: Int) -> [UInt8]? {
  // Do not block if the path is a FIFO.
  let descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
  guard descriptor >= 0 else { return nil }
  defer { _ = close(descriptor) }
  var bytes: [UInt8] = []
  var piece = [UInt8](repeating: 0, count: min(limit, 1 << 16))
  while bytes.count < limit {
    let count = unsafe piece.withUnsafeMutableBytes { buffer in
      unsafe read(descriptor, buffer.baseAddress, min(buffer.count, limit - bytes.count))
    }
    guard count >= 0 else { return nil }
    if count == 0 { break }
    bytes += piece[..<count]
  }
  return bytes
}

/// The `stat` fields used to detect that a file changed.
struct FileState: Equatable {
  private let numbers: [Int]
  /// The time of the last change, in Unix seconds.
  let changeTime: Int

  init?(_ path: String) {
    var status = stat()
    guard unsafe stat(path, &status) == 0 else { return nil }
    numbers = [
      Int(truncatingIfNeeded: status.st_dev), Int(truncatingIfNeeded: status.st_ino),
      Int(status.st_size), status.st_mtim.tv_sec, status.st_mtim.tv_nsec, status.st_ctim.tv_nsec,
    ]
    changeTime = max(status.st_mtim.tv_sec, status.st_ctim.tv_sec)
  }

  /// Whether the file changed so recently that another write might not alter its timestamps.
  var isFresh: Bool { time(nil) - changeTime < 2 }
}

/// Lists a directory. Returns an empty array on failure.
func directory(_ path: String) -> [String] {
  guard let folder = unsafe opendir(path) else { return [] }
  defer { _ = unsafe closedir(folder) }
  var names: [String] = []
  while let entry = unsafe readdir(folder) {
    let name = unsafe withUnsafeBytes(of: &entry.pointee.d_name) { bytes in
      unsafe String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
    }
    if name != ".", name != ".." { names.append(name) }
  }
  return names
}

/// Returns a symlink's target, truncated to 64 bytes, or nil on failure.
func linkTarget(_ path: String) -> String? {
  var target = [UInt8](repeating: 0, count: 64)
  let count = unsafe target.withUnsafeMutableBytes { buffer in
    guard let start = buffer.baseAddress else { return -1 }
    return unsafe readlink(path, start.assumingMemoryBound(to: CChar.self), buffer.count)
  }
  return count < 0 ? nil : String(decoding: target[..<count], as: UTF8.self)
}
