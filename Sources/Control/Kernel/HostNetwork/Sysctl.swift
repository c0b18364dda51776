// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Posix

/// A setting under `/proc/sys`, in the calling thread's network namespace.
package struct Sysctl: Sendable, Equatable {
  /// The path below `/proc/sys`, such as `net/ipv4/ip_forward`.
  package let path: String

  package init(_ path: String) {
    self.path = path
  }

  /// Writes a value. Returns false if the kernel has no such setting.
  @discardableResult
  package func set(_ value: String) throws(HostNetworkError) -> Bool {
    let file = "/proc/sys/\(path)"
    do { try FileDescriptor.opening(file, O_WRONLY).write(Array(value.utf8)) } catch {
      guard error.code == ENOENT else { throw .system("write", error, subject: file) }
      return false
    }
    return true
  }

  /// The value without the newline, or nil if this kernel has no such setting.
  package func value() throws(HostNetworkError) -> String? {
    do {
      return String(try kernelText(at: "/proc/sys/\(path)", limit: 256).prefix { $0 != "\n" })
    } catch .system(let error) where error.errno == ENOENT {
      return nil
    }
  }
}
