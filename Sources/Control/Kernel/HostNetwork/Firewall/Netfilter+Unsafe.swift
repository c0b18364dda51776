// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Inet

/// Low-level firewall queries in the calling thread's network namespace.
///
/// Sound: strings are borrowed only for the duration of a call. Returned buffers are copied using
/// their reported length and then freed once.
enum Netfilter {
  /// Returns a loaded legacy iptables table and the offset of each hook's chain.
  static func legacyTable(_ name: String) -> (rules: [UInt8], starts: [Int: Int])? {
    var length: UInt32 = 0
    var starts = [Int32](repeating: -1, count: 5)
    guard let rules = unsafe cnetfilter_legacy_table(name, &length, &starts) else { return nil }
    defer { unsafe free(rules) }
    let used = starts.enumerated().filter { $1 >= 0 }.map { ($0, Int($1)) }
    let bytes = unsafe Array(UnsafeRawBufferPointer(start: rules, count: Int(length)))
    return (bytes, Dictionary(uniqueKeysWithValues: used))
  }

  /// Whether a process listens on the port, at `address` or if nil at any. `isIPv6` includes
  /// IPv6-only sockets.
  static func isTaken(
    port: UInt16, at address: UnderlayAddress? = nil, isUDP: Bool, isIPv6: Bool = false
  ) -> Bool {
    guard isBound(port: port, at: address, isUDP: isUDP, isIPv6: isIPv6) else { return false }
    let transport: UInt8 = isUDP ? 17 : 6
    // The ephemeral port of an outgoing connection is bound, too.
    guard ContainerSockets.ephemeralPorts().contains(port),
      let sockets: ContainerSockets = try? .readListeners(transports: [transport], port: port)
    else { return true }
    return !sockets.listenAddresses(port: port, transport: transport).isEmpty
  }

  private static func isBound(
    port: UInt16, at own: UnderlayAddress?, isUDP: Bool, isIPv6: Bool
  ) -> Bool {
    let kind = isUDP ? SOCK_DGRAM : SOCK_STREAM
    let descriptor = socket(
      isIPv6 ? AF_INET6 : AF_INET, Int32(kind.rawValue | SOCK_CLOEXEC.rawValue), 0)
    guard descriptor >= 0 else { return false }
    defer { close(descriptor) }
    // Ignore TCP connections in TIME-WAIT.
    var reuses: Int32 = isUDP ? 0 : 1
    _ = unsafe setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &reuses, 4)
    var isAlone: Int32 = 0
    if isIPv6 { _ = unsafe setsockopt(descriptor, Int32(IPPROTO_IPV6), IPV6_V6ONLY, &isAlone, 4) }
    // A zeroed `sockaddr_in6` also works as a `sockaddr_in`: family and port have the same offsets.
    var address = sockaddr_in6()
    address.sin6_family = sa_family_t(isIPv6 ? AF_INET6 : AF_INET)
    address.sin6_port = port.bigEndian
    if let own {
      // `sin_addr` has the offset of `sin6_flowinfo`.
      address.sin6_flowinfo = own.ipv4?.bits.bigEndian ?? 0
      unsafe withUnsafeMutableBytes(of: &address.sin6_addr) {
        unsafe $0.copyBytes(from: own.mapped.bytes)
      }
    }
    return unsafe withUnsafeBytes(of: address) { bytes in
      let place = unsafe bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self)
      return unsafe bind(descriptor, place, socklen_t(bytes.count)) != 0 && errno == EADDRINUSE
    }
  }
}
