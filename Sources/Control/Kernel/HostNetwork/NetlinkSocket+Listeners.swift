// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Inet

/// `inet_diag_sockid` of linux/inet_diag.h. In a dump, zeros match every socket.
private struct SocketFilter {
  /// In network order.
  var localPort: UInt16 = 0
  var remotePort: UInt16 = 0
  var localAddress: (UInt32, UInt32, UInt32, UInt32) = (0, 0, 0, 0)
  var remoteAddress: (UInt32, UInt32, UInt32, UInt32) = (0, 0, 0, 0)
  var interface: UInt32 = 0
  var cookie: (UInt32, UInt32) = (0, 0)
}

/// `inet_diag_req`. Unlike its successor, it covers both families in one pass over the table.
private struct TCPListenerRequest: NetlinkFamilyHeader {
  /// `TCPDIAG_GETSOCK`.
  static let type: Int = 18

  var unused: UInt32 = 0
  var filter = SocketFilter()
  /// The bit of `TCP_LISTEN`.
  var states: UInt32 = 1 << 10
  var tables: UInt32 = 0
}

/// `inet_diag_req_v2`.
private struct UDPListenerRequest: NetlinkFamilyHeader {
  /// `SOCK_DIAG_BY_FAMILY`.
  static let type: Int = 20

  var family: UInt8 = 0
  var transport: UInt8 = 17
  var extensions: UInt16 = 0
  /// The bit of `TCP_CLOSE`, the state of an unconnected socket.
  var states: UInt32 = 1 << 7
  var filter = SocketFilter()
}

extension NetlinkSocket {
  /// Returns the local addresses of listening TCP sockets or unconnected UDP sockets, at `port` or
  /// if nil at any (sock_diag(7)). Throws if the kernel lacks the module for the transport.
  mutating func listeners(
    transport: UInt8, port: UInt16?
  ) throws(HostNetworkError) -> [UnderlaySocketAddress] {
    let filter = SocketFilter(localPort: (port ?? 0).bigEndian)
    var found: [UnderlaySocketAddress] = []
    if transport == 6 {
      found = try localAddresses(TCPListenerRequest.type, TCPListenerRequest(filter: filter))
    } else if transport == 17 {
      for family in [AF_INET, AF_INET6] {
        let request = UDPListenerRequest(family: UInt8(family), filter: filter)
        found += try localAddresses(UDPListenerRequest.type, request)
      }
    }
    return found
  }

  private mutating func localAddresses(
    _ type: Int, _ header: some NetlinkFamilyHeader
  ) throws(HostNetworkError) -> [UnderlaySocketAddress] {
    let request = NetlinkRequestBuilder(type: type, header: header)
    return try dump(request, call: "sock_diag") { (reply) -> UnderlaySocketAddress? in
      // `inet_diag_msg` has the family at byte 0, the local port at 4 and the local address at 8.
      let length: Int = reply.payload.first == UInt8(AF_INET) ? 4 : 16
      let port = UInt16(bigEndian: UInt16(reply.payload.number(at: 4, size: 2)))
      let address = UnderlayAddress(bytes: reply.payload.dropFirst(8).prefix(length))
      return address.map { UnderlaySocketAddress($0, port: port) }
    }
  }
}
