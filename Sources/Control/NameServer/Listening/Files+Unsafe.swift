// SPDX-License-Identifier: Apache-2.0

internal import Glibc

// Files and folders of the system, read by plain calls.
//
// Proof of safety: what is handed to the kernel is lent for the length of a call, with its true
// length; a folder is closed by who opened it, and its entries are copied before the next is read.

/// The beginning of a file, up to `limit` bytes; nil if it cannot be read.
func readFile(_ path: String, limit: Int) -> [UInt8]? {
  // A pipe in the place of the file must not hold anybody up.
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

/// What tells one state of a file from another.
struct FileState: Equatable {
  private let numbers: [Int]
  /// Seconds since 1970 at which it was last changed.
  let changeTime: Int

  /// Looks at a file; nil if there is none.
  init?(_ path: String) {
    var status = stat()
    guard unsafe stat(path, &status) == 0 else { return nil }
    numbers = [
      Int(truncatingIfNeeded: status.st_dev), Int(truncatingIfNeeded: status.st_ino),
      Int(status.st_size), status.st_mtim.tv_sec, status.st_mtim.tv_nsec, status.st_ctim.tv_nsec,
    ]
    changeTime = max(status.st_mtim.tv_sec, status.st_ctim.tv_sec)
  }

  /// Whether it may change again without looking different, as it was changed just now.
  var isFresh: Bool { time(nil) - changeTime < 2 }
}

/// The names in a folder; none if it cannot be read.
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

/// Where a symbolic link leads; nil if there is none.
func linkTarget(_ path: String) -> String? {
  var target = [UInt8](repeating: 0, count: 64)
  let count = unsafe target.withUnsafeMutableBytes { buffer in
    guard let start = buffer.baseAddress else { return -1 }
    return unsafe readlink(path, start.assumingMemoryBound(to: CChar.self), buffer.count)
  }
  return count < 0 ? nil : String(decoding: target[..<count], as: UTF8.self)
}
