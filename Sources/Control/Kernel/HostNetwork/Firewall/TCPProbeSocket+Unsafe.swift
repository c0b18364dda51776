// SPDX-License-Identifier: Apache-2.0

// Unsafe here: packets, addresses and options are passed to the kernel only for the duration of a
// call, with their true length.

internal import CLinux
internal import Glibc
internal import Inet
internal import Posix
internal import Wire

/// Makes waiting TCP clients send a segment, by a probe in the name of their server.
struct TCPProbeSocket: ~Copyable {
  private let descriptor: FileDescriptor

  init?(isIPv6: Bool) {
    let kind = Int32(SOCK_RAW.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
    let number: Int32 = socket(isIPv6 ? AF_INET6 : AF_INET, kind, Int32(IPPROTO_RAW))
    guard number >= 0 else { return nil }
    // The default buffer holds only a few hundred probes.
    var length: Int32 = 8 << 20
    _ = unsafe setsockopt(number, SOL_SOCKET, SO_SNDBUFFORCE, &length, 4)
    descriptor = FileDescriptor(owning: number)
  }

  /// Routes the packet in a frame of `BareTCPSegment` through the host's own stack.
  static func route(_ frame: [UInt8]) {
    let isIPv6: Bool = frame.count == BareTCPSegment.lengthMax
    // The destination address precedes the TCP header in both families.
    guard let client = UnderlayAddress(bytes: frame.dropLast(20).suffix(isIPv6 ? 16 : 4)),
      let socket = TCPProbeSocket(isIPv6: isIPv6)
    else { return }
    socket.send(frame[...], to: client)
  }

  /// Best effort, like the delivery of any packet.
  func probe(_ client: UnderlaySocketAddress, from server: UnderlaySocketAddress) {
    var frame = [UInt8](repeating: 0, count: BareTCPSegment.lengthMax)
    var bytes: MutableSpan<UInt8> = frame.mutableSpan
    let length: Int = BareTCPSegment(
      probeFrom: (.zero, server.address, server.port), to: (.zero, client.address, client.port)
    ).write(into: &bytes)
    // A conntrack entry that has seen no packet would take the acknowledgement number 0 for the
    // answer to a SYN. All ones leave the checksum as it is.
    frame.replaceSubrange(length - 12..<length - 8, with: repeatElement(0xFF, count: 4))
    send(frame[..<length], to: client.address)
  }

  private func send(_ frame: ArraySlice<UInt8>, to client: UnderlayAddress) {
    let packet = Array(frame.dropFirst(EthernetHeader.length))
    var address = sockaddr_in6()
    address.sin6_family = sa_family_t(client.isIPv6 ? AF_INET6 : AF_INET)
    // `sin_addr` has the offset of `sin6_flowinfo`.
    address.sin6_flowinfo = client.ipv4?.bits.bigEndian ?? 0
    unsafe withUnsafeMutableBytes(of: &address.sin6_addr) {
      unsafe $0.copyBytes(from: client.mapped.bytes)
    }
    let number: Int32 = descriptor.rawValue
    unsafe withUnsafeBytes(of: address) { name in
      let place = unsafe name.baseAddress?.assumingMemoryBound(to: sockaddr.self)
      _ = unsafe sendto(number, packet, packet.count, 0, place, socklen_t(name.count))
    }
  }
}
