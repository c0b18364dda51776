// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// Non-blocking raw sockets for ICMP "destination unreachable" and ICMPv6 "packet too big".
///
/// Proof of safety: only `deinit` closes the descriptors, and every system call is made through a
/// live reference. Buffers are passed with their true length, which the kernel respects, and only
/// for the duration of a call.
@safe
final class ICMPSocket: Sendable {
  private let descriptor: Int32
  /// The ICMPv6 socket's file descriptor; negative on a host without IPv6.
  private let ipv6: Int32

  /// The receive buffer size, enough for a few hundred messages.
  private static let bufferLength: Int32 = 256 << 10

  /// Opens the socket in the network namespace of the calling thread.
  init() throws(TransportError) {
    let flags = Int32(SOCK_RAW.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
    ipv6 = Self.openIPv6(flags: flags)
    descriptor = socket(AF_INET, flags, Int32(IPPROTO_ICMP))
    guard descriptor >= 0 else { throw .system(call: "socket(SOCK_RAW)", errno: errno) }
    // Each set bit blocks that ICMP type.
    var refused = ~(UInt32(1) << 3)
    let length = socklen_t(MemoryLayout<UInt32>.size)
    guard unsafe setsockopt(descriptor, Self.rawLevel, Self.icmpFilter, &refused, length) >= 0
    else { throw .system(call: "setsockopt(ICMP_FILTER)", errno: errno) }
    var room = Self.bufferLength
    _ = unsafe setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &room, length)
  }

  private static func openIPv6(flags: Int32) -> Int32 {
    let descriptor: Int32 = socket(AF_INET6, flags, Int32(IPPROTO_ICMPV6))
    guard descriptor >= 0 else { return descriptor }
    let refused: [UInt32] = [~(1 << 2)] + Array(repeating: .max, count: 7)
    _ = unsafe setsockopt(descriptor, Int32(IPPROTO_ICMPV6), icmpFilter, refused, 32)
    _ = unsafe setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, [bufferLength], 4)
    return descriptor
  }

  deinit { for one in [descriptor, ipv6] where one >= 0 { _ = Glibc.close(one) } }

  /// Blocks until a socket is readable. Returns false if `event` is signalled.
  func wait(until event: Int32) -> Bool {
    var descriptors = [
      pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0),
      pollfd(fd: event, events: Int16(POLLIN), revents: 0),
      pollfd(fd: ipv6, events: Int16(POLLIN), revents: 0),
    ]
    _ = unsafe poll(&descriptors, nfds_t(descriptors.count), -1)
    return descriptors[1].revents == 0
  }

  /// Receives up to `limit` bytes of an IPv4 packet or bare ICMPv6 message, if one is queued.
  func receive(limit: Int) -> [UInt8]? {
    Self.receive(from: descriptor, limit: limit) ?? Self.receive(from: ipv6, limit: limit)
  }

  private static func receive(from descriptor: Int32, limit: Int) -> [UInt8]? {
    var buffer = [UInt8](repeating: 0, count: limit)
    let length = unsafe buffer.withUnsafeMutableBytes { bytes in
      unsafe recv(descriptor, bytes.baseAddress, bytes.count, 0)
    }
    guard length >= 0 else { return nil }
    buffer.removeSubrange(length...)
    return buffer
  }

  // `SOL_RAW` and `ICMP_FILTER` (linux/icmp.h), which Swift's Glibc module lacks.
  private static let rawLevel: Int32 = 255
  private static let icmpFilter: Int32 = 1
}
