// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import NIOCore

extension Inet.SocketAddress {
  /// The same address in SwiftNIO's terms.
  func nio() throws -> NIOCore.SocketAddress {
    let octets = ByteBuffer(integer: address.bits, endianness: .big)
    return try NIOCore.SocketAddress(packedIPAddress: octets, port: Int(port))
  }
}

extension NIODeadline {
  /// The time on the clock that all of the server goes by.
  static var time: Duration { .nanoseconds(Int64(clamping: now().uptimeNanoseconds)) }

  /// The moment at which that clock shows a time.
  static func at(_ time: Duration) -> NIODeadline {
    .uptimeNanoseconds(UInt64(max(0, time / .nanoseconds(1))))
  }
}
