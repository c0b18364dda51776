// SPDX-License-Identifier: Apache-2.0

internal import DNS
// This module declares `sockaddr_in6` before Glibc does, so its members need this import.
internal import CNIOLinux
internal import Glibc
internal import Inet
internal import NIOCore

/// The socket address of an upstream DNS server.
///
/// Proof of safety: `in6_addr` and `UInt128` are both 16 bytes. The interface name is borrowed only
/// for the duration of a call.
struct UpstreamAddress: Hashable, Sendable {
  /// The IPv6 or IPv4-mapped address.
  let bits: UInt128
  /// The interface index of a link-local address, otherwise 0.
  let scope: UInt32
  let port: UInt16

  /// Returns nil if the interface of a link-local address does not exist.
  init?(_ server: UpstreamServerAddress, port: UInt16) {
    let index: UInt32? = server.zone.map { UInt32($0) ?? (unsafe if_nametoindex($0)) }
    guard index != 0 else { return nil }
    (bits, scope, self.port) = (server.bits, index ?? 0, port)
  }

  init(_ address: Inet.SocketAddress) {
    (bits, scope, port) = (UpstreamServerAddress(address.address).bits, 0, address.port)
  }

  init(_ name: sockaddr_in6) {
    bits = UInt128(
      bigEndian: unsafe withUnsafeBytes(of: name.sin6_addr) {
        unsafe $0.loadUnaligned(as: UInt128.self)
      })
    (scope, port) = (name.sin6_scope_id, UInt16(bigEndian: name.sin6_port))
  }

  var ipv4: Inet.SocketAddress? {
    UpstreamServerAddress(bits: bits).ipv4.map { Inet.SocketAddress($0, port: port) }
  }

  var name: sockaddr_in6 {
    var name = sockaddr_in6()
    name.sin6_family = sa_family_t(AF_INET6)
    (name.sin6_port, name.sin6_scope_id) = (port.bigEndian, scope)
    unsafe withUnsafeMutableBytes(of: &name.sin6_addr) {
      unsafe $0.storeBytes(of: bits.bigEndian, as: UInt128.self)
    }
    return name
  }

  func nio() throws -> NIOCore.SocketAddress { try ipv4?.nio() ?? NIOCore.SocketAddress(name) }
}
