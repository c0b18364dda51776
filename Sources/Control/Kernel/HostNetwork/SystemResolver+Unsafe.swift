// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet

/// Hostname resolution with `getaddrinfo`.
package enum SystemResolver {
  /// Returns a name's IPv4 and IPv6 addresses in resolver order; empty on failure. May block for
  /// long.
  package static func addresses(of name: String) -> [UnderlayAddress] {
    var hints = unsafe addrinfo()
    unsafe hints.ai_family = AF_UNSPEC
    unsafe hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    var found: UnsafeMutablePointer<addrinfo>?
    guard unsafe getaddrinfo(name, nil, &hints, &found) == 0 else { return [] }
    defer { unsafe freeaddrinfo(found) }
    var addresses: [UnderlayAddress] = []
    var entry = unsafe found
    while let current = unsafe entry {
      let bytes = unsafe UnsafeRawBufferPointer(
        start: current.pointee.ai_addr, count: Int(current.pointee.ai_addrlen))
      // The offset and length of the address in `sockaddr_in6` or `sockaddr_in`.
      let (offset, count): (Int, Int) =
        unsafe current.pointee.ai_family == AF_INET6 ? (8, 16) : (4, 4)
      if let address = UnderlayAddress(bytes: unsafe Array(bytes).dropFirst(offset).prefix(count)),
        !address.mapped.isLinkLocal
      {
        addresses.append(address)
      }
      unsafe entry = current.pointee.ai_next
    }
    return addresses
  }
}
