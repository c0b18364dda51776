// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Posix

/// Ensures that only one weftd runs per network namespace, by binding an abstract Unix socket.
///
/// The lock is released however the process exits, and leaves no file.
///
/// Proof of safety: the name is a constant that the call copies.
@safe
package struct DaemonLock: ~Copyable {
  private let descriptor: FileDescriptor

  /// Whether any process holds the lock in the calling thread's namespace.
  package static var isTaken: Bool {
    (Files.text("/proc/thread-self/net/unix", limit: listingMax) ?? "")
      .split(separator: "\n").contains { $0.hasSuffix(" @\(name)") }
  }

  private static let name = "weft.host"
  /// The read limit in bytes, enough for over 100,000 sockets.
  private static let listingMax = 1 << 24

  /// Takes the lock in the calling thread's namespace. Returns nil if another process holds it.
  package init?() throws(HostNetworkError) {
    let result = unsafe clinux_claim_name(DaemonLock.name)
    if result == -EADDRINUSE { return nil }
    guard result >= 0 else {
      throw .system(SystemError(call: "bind", errno: -result, subject: "the host's claim"))
    }
    descriptor = FileDescriptor(owning: result)
  }
}
