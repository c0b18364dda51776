// SPDX-License-Identifier: Apache-2.0

import APICore
import Glibc

/// Reads a user-supplied file, which may be a pipe or endless.
///
/// Sound: `read` receives a buffer with its length, and strings are used only during the call.
enum InputFile {
  /// Reads to EOF, or until more than `limit` bytes are read. `-` means standard input.
  static func bytes(_ path: String, limit: Int) throws(RequestValidationError) -> [UInt8] {
    let descriptor = unsafe path == "-" ? dup(STDIN_FILENO) : open(path, O_RDONLY)
    guard descriptor >= 0 else { throw failure(path) }
    defer { close(descriptor) }
    let length = 1 << 16
    var (bytes, piece) = ([UInt8](), [UInt8](repeating: 0, count: length))
    while bytes.count <= limit {
      let count = unsafe read(descriptor, &piece, length)
      guard count >= 0 else { throw failure(path) }
      if count == 0 { break }
      bytes += piece[..<count]
    }
    return bytes
  }

  private static func failure(_ path: String) -> RequestValidationError {
    let reason = unsafe String(cString: strerror(errno))
    return RequestValidationError(
      "\(path) cannot be read (\(reason))", accepted: "a file, or - for standard input")
  }
}
