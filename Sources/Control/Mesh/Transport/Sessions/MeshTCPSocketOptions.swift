// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Inet
internal import NIOCore

/// The socket options of mesh TCP connections. Buffer sizes are set after the TCP handshake,
/// where a small receive buffer would limit the window scale of a future frame stream.
enum MeshTCPSocketOptions {
  /// The size of the reusable read buffer.
  static let readLength = 64 << 10

  /// The MSS of a dialled session, which every IP path carries (RFC 9293, section 3.7.1).
  ///
  /// A path that drops long segments without an ICMP error would stall gossip while the overlay's
  /// heartbeats still pass. Linux probes the MTU only by a sysctl for the whole host, and cannot
  /// lower the MSS of a connected socket. The value in the SYN limits both directions.
  static let sessionMSS: Int = 536

  /// The MSS of a TCP connection that carries frames: the minimum MTU of IPv6, less 60 bytes of
  /// headers. Longer segments would stall on a path that drops them without an ICMP error.
  static let frameStreamMSS: Int = 1220

  static func sockets(_ options: TransportOptions) -> [(ChannelOptions.Types.SocketOption, Int)] {
    let length = options.bufferLength
    return [
      (.socketOption(.so_rcvbuf), length), (.socketOption(.so_sndbuf), length),
      (.tcpOption(.tcp_nodelay), 1),
    ]
  }

  /// Sets `SO_LINGER` to 0, so that closing discards unsent data and sends a reset.
  static func discardAtClose(_ channel: any Channel) -> EventLoopFuture<Void> {
    guard let provider = channel as? any SocketOptionProvider else {
      return channel.eventLoop.makeSucceededVoidFuture()
    }
    return provider.setSoLinger(linger(l_onoff: 1, l_linger: 0))
  }
}

extension NIOCore.SocketAddress {
  /// The equivalent underlay address; nil for a non-IP address.
  var inet: UnderlaySocketAddress? {
    guard let port, let address = ipAddress.flatMap(UnderlayAddress.init) else { return nil }
    return UnderlaySocketAddress(address, port: UInt16(truncatingIfNeeded: port))
  }
}

extension UnderlaySocketAddress {
  func nio() throws -> NIOCore.SocketAddress {
    try NIOCore.SocketAddress(packedIPAddress: ByteBuffer(bytes: address.bytes), port: Int(port))
  }
}
