// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// A file that is read or written sequentially.
///
/// Proof of safety: array pointers are used for a single call and within the array's length. This
/// value owns the descriptor and closes it once.
struct SequentialFile: ~Copyable {
  let path: String
  private let descriptor: CInt

  init(reading path: String) throws(PcapError) {
    try self.init(path, O_RDONLY | O_CLOEXEC, call: "opening it")
  }

  /// Creates or truncates a file.
  init(writing path: String) throws(PcapError) {
    try self.init(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, call: "creating it")
  }

  private init(_ path: String, _ flags: CInt, call: String) throws(PcapError) {
    self.path = path
    descriptor = unsafe open(path, flags, 0o644)
    guard descriptor >= 0 else { throw SequentialFile.refusal(path, 0, call) }
  }

  deinit { if descriptor >= 0 { close(descriptor) } }

  /// Reads `count` bytes, or fewer at the end of the file. `offset` is used only in errors.
  func read(_ count: Int, at offset: UInt64) throws(PcapError) -> [UInt8] {
    var bytes = [UInt8](repeating: 0, count: count)
    var done = 0
    while done < count {
      let result = unsafe bytes.withUnsafeMutableBytes { buffer in
        unsafe Glibc.read(descriptor, buffer.baseAddress.map { unsafe $0 + done }, count - done)
      }
      if result < 0 && errno == EINTR { continue }
      guard result >= 0 else { throw SequentialFile.refusal(path, offset, "reading it") }
      guard result > 0 else { break }
      done += result
    }
    bytes.removeLast(count - done)
    return bytes
  }

  func write(_ bytes: [UInt8], at offset: UInt64) throws(PcapError) {
    var done = 0
    while done < bytes.count {
      let result = unsafe bytes.withUnsafeBytes { buffer in
        unsafe Glibc.write(
          descriptor, buffer.baseAddress.map { unsafe $0 + done }, bytes.count - done)
      }
      if result < 0 && errno == EINTR { continue }
      guard result > 0 else { throw SequentialFile.refusal(path, offset, "writing it") }
      done += result
    }
  }

  private static func refusal(_ path: String, _ offset: UInt64, _ call: String) -> PcapError {
    let number = errno
    let text = unsafe String(cString: strerror(number))
    return PcapError(path, at: offset, .refused(call: call, number: number, text: text))
  }
}
