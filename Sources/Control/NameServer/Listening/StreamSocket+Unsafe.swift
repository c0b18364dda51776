// SPDX-License-Identifier: Apache-2.0

internal import CLinux
// It declares `sockaddr_in` before Glibc does, and so has its members.
internal import CNIOLinux
internal import Glibc

// Proof of safety: what is handed to the kernel is lent for the length of a call, with its true
// length.

/// Opens a socket of TCP at all addresses of the calling thread's network namespace; the caller
/// owns the descriptor.
func boundStreamSocket(port: UInt16) throws(SystemFailure) -> Int32 {
  let descriptor: Int32 = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
  guard descriptor >= 0 else { throw SystemFailure(call: "socket", number: errno) }
  // A predecessor's connections may linger in a namespace that is taken over.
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
