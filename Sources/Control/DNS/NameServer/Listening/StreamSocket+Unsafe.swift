// SPDX-License-Identifier: Apache-2.0

internal import CLinux
// This module declares `sockaddr_in` before Glibc does, so its members need this import.
internal import CNIOLinux
internal import Glibc

// Proof of safety: buffers are passed to the kernel with their true length and only for the
// duration of a call.

/// Binds a TCP socket to 0.0.0.0 in the calling thread's network namespace. The caller owns the
/// descriptor.
func boundStreamSocket(port: UInt16) throws(SystemFailure) -> Int32 {
  let descriptor: Int32 = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
  guard descriptor >= 0 else { throw SystemFailure(call: "socket", number: errno) }
  // The old daemon's connections may still linger.
  var isOn: Int32 = 1
  unsafe setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &isOn, 4)
  var name = sockaddr_in()
  name.sin_family = sa_family_t(AF_INET)
  name.sin_port = port.bigEndian
  let result: Int32 = unsafe withUnsafePointer(to: &name) { pointer in
    unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
      unsafe bind(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
    }
  }
  guard result == 0 else {
    let failure = SystemFailure(call: "bind", number: errno)
    _ = close(descriptor)
    throw failure
  }
  return descriptor
}
