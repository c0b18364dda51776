// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Posix

// Makes system calls throw `HostNetworkError`.
//
// Sound: `textFromC` passes its buffer for one call, with its true length.

extension FileDescriptor {
  static func open(_ path: String, flags: Int32) throws(HostNetworkError) -> FileDescriptor {
    do { return try opening(path, flags) } catch { throw .system("open", error, subject: path) }
  }
}

extension HostNetworkError {
  static func system(_ call: String, _ error: Errno, subject: String) -> HostNetworkError {
    .system(SystemError(call: call, errno: error.code, subject: subject))
  }
}

/// Reads at most `limit` bytes of a file in procfs or sysfs.
func kernelText(at path: String, limit: Int) throws(HostNetworkError) -> String {
  do { return String(decoding: try Files.read(path, limit: limit), as: UTF8.self) } catch {
    throw .system("read", error, subject: path)
  }
}

/// Runs a call that returns −1 and sets `errno` on failure, retrying on `EINTR`.
func systemCall(
  _ call: String, subject: String, _ body: () -> Int32
) throws(HostNetworkError) -> Int32 {
  do { return try Errno.check(body) } catch { throw .system(call, error, subject: subject) }
}

/// Runs a C shim that returns a negated errno on failure, retrying on `EINTR`.
@discardableResult
func shimCall(
  _ call: String, subject: String, _ body: () -> Int32
) throws(HostNetworkError) -> Int32 {
  while true {
    let result = body()
    if result >= 0 { return result }
    if result != -EINTR {
      throw .system(SystemError(call: call, errno: -result, subject: subject))
    }
  }
}

/// Returns the NUL-terminated string that a C function writes into a buffer.
@safe
func textFromC(
  capacity: Int, _ body: (UnsafeMutablePointer<CChar>, Int) -> Void
) -> String {
  unsafe String(unsafeUninitializedCapacity: capacity) { buffer in
    unsafe buffer.initialize(repeating: 0)
    guard let base = buffer.baseAddress else { return 0 }
    unsafe base.withMemoryRebound(to: CChar.self, capacity: capacity) { unsafe body($0, capacity) }
    return unsafe buffer.firstIndex(of: 0) ?? 0
  }
}
