// SPDX-License-Identifier: Apache-2.0

import Glibc
import Inet

/// Address, route and listener lookups through the socket API.
///
/// Sound: libc's lists are read before being freed, and freed once. An address is read only after
/// its family is checked, and each buffer is passed with its true length.
enum HostNetworkQueries {
  /// Returns the addresses of interfaces that are up, excluding IPv6 link-local ones.
  static func addresses() -> [(interface: String, address: UnderlayAddress)] {
    var first: UnsafeMutablePointer<ifaddrs>?
    guard unsafe getifaddrs(&first) == 0 else { return [] }
    defer { unsafe freeifaddrs(first) }
    var found: [(interface: String, address: UnderlayAddress)] = []
    var next = unsafe first
    while let entry = unsafe next?.pointee {
      unsafe next = entry.ifa_next
      guard unsafe entry.ifa_flags & UInt32(IFF_UP) != 0,
        let address = unsafe entry.ifa_addr.flatMap({ unsafe read($0) })
      else { continue }
      // An address may have a label, like eth0:1.
      let label = unsafe String(cString: entry.ifa_name)
      found.append((String(label.prefix { $0 != ":" }), address))
    }
    return found
  }

  /// Returns the source address of the route to `host`, without sending it any packets.
  static func source(towards host: String) -> UnderlayAddress? {
    var hints = unsafe addrinfo()
    unsafe hints.ai_family = AF_UNSPEC
    var list: UnsafeMutablePointer<addrinfo>?
    guard unsafe getaddrinfo(host, "6783", &hints, &list) == 0 else { return nil }
    defer { unsafe freeaddrinfo(list) }
    // getaddrinfo sorts reachable addresses first.
    guard let target = unsafe list?.pointee else { return nil }
    let descriptor = unsafe socket(target.ai_family, Int32(SOCK_DGRAM.rawValue), 0)
    defer { close(descriptor) }
    guard unsafe connect(descriptor, target.ai_addr, target.ai_addrlen) == 0 else { return nil }
    // Reuse the target's sockaddr, which has the right size for its family.
    var length: socklen_t = unsafe target.ai_addrlen
    return unsafe getsockname(descriptor, target.ai_addr, &length) == 0 ? read(target.ai_addr) : nil
  }

  /// Returns the PID listening on a Unix socket: 0 if it cannot be determined, nil if there is no
  /// listener.
  static func listener(at path: String) -> pid_t? {
    let descriptor = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue), 0)
    defer { close(descriptor) }
    let failure: Int32 = dial(path, from: descriptor)
    guard failure == 0 else { return failure == EAGAIN ? 0 : nil }
    // The PID is the first member of `struct ucred`, and the kernel truncates the rest.
    var id: pid_t = 0
    var length = socklen_t(MemoryLayout<pid_t>.size)
    return unsafe getsockopt(descriptor, SOL_SOCKET, SO_PEERCRED, &id, &length) == 0 ? id : 0
  }

  /// Whether a process has a stream socket at `path`. It sees no connection, because the kernel
  /// refuses one of the wrong type.
  static func isBound(_ path: String) -> Bool {
    let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
    defer { close(descriptor) }
    return dial(path, from: descriptor) == EPROTOTYPE
  }

  /// Returns 0 or an `errno`.
  private static func dial(_ path: String, from descriptor: Int32) -> Int32 {
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    guard path.utf8.count < MemoryLayout.size(ofValue: address.sun_path) else { return EINVAL }
    unsafe withUnsafeMutableBytes(of: &address.sun_path) { unsafe $0.copyBytes(from: path.utf8) }
    let result = unsafe withUnsafePointer(to: address) { pointer in
      unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        unsafe connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
      }
    }
    return result == 0 ? 0 : errno
  }

  private static func read(_ place: UnsafePointer<sockaddr>) -> UnderlayAddress? {
    let family = Int32(unsafe place.pointee.sa_family)
    guard family == AF_INET || family == AF_INET6 else { return nil }
    let (offset, count): (Int, Int) = family == AF_INET ? (4, 4) : (8, 16)
    let bytes: [UInt8] = unsafe Array(
      UnsafeRawBufferPointer(start: UnsafeRawPointer(place) + offset, count: count))
    return UnderlayAddress(bytes: bytes).flatMap { $0.mapped.isLinkLocal ? nil : $0 }
  }
}
