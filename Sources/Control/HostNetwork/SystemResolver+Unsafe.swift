// SPDX-License-Identifier: Apache-2.0

internal import Glibc
package import Inet

/// Asks the host's resolver for addresses.
package enum SystemResolver {
  /// The addresses of a name, of both families, in the resolver's order; none if it has none.
  ///
  /// Blocks for as long as the resolver needs.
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
      // Where `sockaddr_in6` and `sockaddr_in` have the address.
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
