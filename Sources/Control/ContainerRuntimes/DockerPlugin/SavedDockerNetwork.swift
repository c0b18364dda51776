// SPDX-License-Identifier: Apache-2.0

import Inet

/// A Docker network that uses Weft's network driver. The field names are stored.
package struct SavedDockerNetwork: Codable, Equatable, Sendable {
  let subnet: IPv4Prefix
  /// Whether the network was created with `--internal` (no external connectivity).
  let isInternal: Bool
  /// Whether containers get a multicast route through this network.
  let hasMulticast: Bool
  /// Whether this is a Swarm network that uses Weft's IPAM driver.
  let isSwarms: Bool
  /// Whether containers are restricted to their own addresses and subnets. Nil in older records.
  var isIsolated: Bool?
  /// The VLAN interface, like `eth1.100`; nil for an overlay network.
  var vlan: String?
  /// The VLAN's default gateway.
  var gateway: IPv4Address?
  /// The container MTU in bytes, capped by the overlay MTU.
  var mtu: Int?
  /// Restrictive Docker options that Weft does not enforce, as `key=value`.
  var unenforced: [String]?
}
