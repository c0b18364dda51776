// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Inet

/// Reads the bind addresses of unconnected IPv4 UDP sockets from `/proc/net/udp`.
///
/// The list includes kernel sockets, such as those of active VXLAN devices. It omits dual-stack
/// IPv6 sockets, which the kernel does not identify.
enum BoundUDPSocket {
  /// The read limit in bytes, enough for a few hundred thousand sockets.
  private static let listingLengthMax = 32 << 20

  /// Lists the sockets in the calling thread's network namespace.
  static func all() throws(HostNetworkError) -> [SocketAddress] {
    receivers(in: try kernelText(at: "/proc/thread-self/net/udp", limit: listingLengthMax))
  }

  /// Parses the unconnected sockets in `/proc/net/udp` text, skipping malformed lines.
  static func receivers(in listing: String) -> [SocketAddress] {
    listing.split(separator: "\n").compactMap { line in
      let fields = line.split(separator: " ", maxSplits: 3)
      guard fields.count > 2, let local = end(fields[1]), let remote = end(fields[2]),
        // A connected socket takes datagrams from one sender only.
        remote.address.bits == 0, remote.port == 0
      else { return nil }
      return local
    }
  }

  /// Parses an address and port such as `0100007F:12B5`. The address is a network-order value
  /// printed as a native integer.
  private static func end(_ text: Substring) -> SocketAddress? {
    let halves = text.split(separator: ":", omittingEmptySubsequences: false)
    guard halves.count == 2, halves[0].utf8.count == 8, halves[1].utf8.count == 4,
      halves.joined().utf8.allSatisfy({ Character(Unicode.Scalar($0)).isHexDigit }),
      let bits = UInt32(halves[0], radix: 16), let port = UInt16(halves[1], radix: 16)
    else { return nil }
    return SocketAddress(IPv4Address(bits: UInt32(bigEndian: bits)), port: port)
  }
}
