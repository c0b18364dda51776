// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A need for an overlay address of this host. Such claims share the address and never conflict.
package enum HostAddressClaim: Hashable, Sendable {
  /// The host must have an address in the subnet.
  ///
  /// - `isRestricted`: if the address is taken for this claim, imports do not let other hosts'
  ///   containers route through it.
  /// - `isPrivate`: only imports or private ports need it, which versions before 0.5.0 lack.
  case take(in: IPv4Prefix, isRestricted: Bool = false, isPrivate: Bool = false)
  /// The host must keep the addresses from which it reaches a prefix; for nil, all of them.
  case keep(reaching: IPv4Prefix?)

  /// The subnet of `take`.
  package var requiredSubnet: IPv4Prefix? {
    if case .take(let subnet, _, _) = self { subnet } else { nil }
  }

  /// Whether the claim may depend on an address of the host, given with its prefix length.
  package func isServed(by address: IPv4Prefix) -> Bool {
    switch self {
    case .take(let subnet, _, _): [address].reaches(subnet)
    case .keep(let prefix): prefix.map(address.covers) ?? true
    }
  }
}

extension [IPv4Prefix] {
  /// Whether a host with these addresses is in `subnet`. An address in a smaller subnet, such as a
  /// named network, gives no route to the rest.
  package func reaches(_ subnet: IPv4Prefix) -> Bool {
    contains { subnet.contains($0.address) && $0.length <= subnet.length }
  }
}
