// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import NIOCore

extension Inet.SocketAddress {
  func nio() throws -> NIOCore.SocketAddress {
    let octets = ByteBuffer(integer: address.bits, endianness: .big)
    return try NIOCore.SocketAddress(packedIPAddress: octets, port: Int(port))
  }
}

extension NIODeadline {
  /// The current monotonic time, as a duration since boot.
  static var time: Duration { .nanoseconds(Int64(clamping: now().uptimeNanoseconds)) }
}
