// SPDX-License-Identifier: Apache-2.0

import Glibc
import Inet

/// What the kernel knows of addresses, routes and listeners.
///
/// Sound: lists of the C library are read before they are freed, once; an address is read as one
/// of IPv4 only if its family says so; each buffer is as long as the call is told.
enum SocketQuestions {
  /// The IPv4 addresses of interfaces that are up.
  static func addresses() -> [(interface: String, address: IPv4Address)] {
    var first: UnsafeMutablePointer<ifaddrs>?
    guard unsafe getifaddrs(&first) == 0 else { return [] }
    defer { unsafe freeifaddrs(first) }
    var found: [(interface: String, address: IPv4Address)] = []
    var next = unsafe first
    while let entry = unsafe next?.pointee {
      unsafe next = entry.ifa_next
      guard unsafe entry.ifa_flags & UInt32(IFF_UP) != 0,
        let address = unsafe entry.ifa_addr.flatMap({ unsafe ipv4($0.pointee) })
      else { continue }
      // An address may have a label, like eth0:1.
      let label = unsafe String(cString: entry.ifa_name)
      found.append((String(label.prefix { $0 != ":" }), address))
    }
    return found
  }

  /// The address from which a host would be reached; nothing is sent to it.
  static func source(towards host: String) -> IPv4Address? {
    var hints = unsafe addrinfo()
    unsafe hints.ai_family = AF_INET
    var list: UnsafeMutablePointer<addrinfo>?
    guard unsafe getaddrinfo(host, "6783", &hints, &list) == 0 else { return nil }
    defer { unsafe freeaddrinfo(list) }
    let descriptor = socket(AF_INET, Int32(SOCK_DGRAM.rawValue), 0)
    defer { close(descriptor) }
    var own = sockaddr()
    var length = socklen_t(MemoryLayout<sockaddr>.size)
    guard let target = unsafe list?.pointee,
      unsafe connect(descriptor, target.ai_addr, target.ai_addrlen) == 0,
      unsafe getsockname(descriptor, &own, &length) == 0
    else { return nil }
    return ipv4(own)
  }

  /// The process that listens at a unix socket; 0 if it cannot be seen, nil if there is none.
  static func listener(at path: String) -> pid_t? {
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    guard path.utf8.count < MemoryLayout.size(ofValue: address.sun_path) else { return nil }
    unsafe withUnsafeMutableBytes(of: &address.sun_path) { unsafe $0.copyBytes(from: path.utf8) }
    let descriptor = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue), 0)
    defer { close(descriptor) }
    let result = unsafe withUnsafePointer(to: address) { pointer in
      unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        unsafe connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
      }
    }
    guard result == 0 else { return errno == EAGAIN ? 0 : nil }
    // The process is the first field of the answer, and the kernel leaves the rest out.
    var id: pid_t = 0
    var length = socklen_t(MemoryLayout<pid_t>.size)
    return unsafe getsockopt(descriptor, SOL_SOCKET, SO_PEERCRED, &id, &length) == 0 ? id : 0
  }

  private static func ipv4(_ address: sockaddr) -> IPv4Address? {
    guard address.sa_family == AF_INET else { return nil }
    let inet = unsafe unsafeBitCast(address, to: sockaddr_in.self)
    return IPv4Address(bits: UInt32(bigEndian: inet.sin_addr.s_addr))
  }
}
