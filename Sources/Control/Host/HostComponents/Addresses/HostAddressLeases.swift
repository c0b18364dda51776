// SPDX-License-Identifier: Apache-2.0

internal import Components
package import Inet
package import Store

/// Marks a subnet in which Weft gave the host an address for a service, export or import, and may
/// remove that address again. The field names are persisted.
struct HostAddressLease: Codable, Equatable {
  /// See `HostAddressClaim.take`.
  var isRestricted: Bool = false
  /// The host's addresses in the subnet that requests have asked for, which outlast the claims.
  var pinned: Set<IPv4Address> = []
}

/// The subnets in which the host's address ends with its claims. All other addresses stay until
/// `weft hide`, or until their network ends.
package struct HostAddressLeases {
  private(set) var bySubnet: [IPv4Prefix: HostAddressLease] = [:]

  package init() {}

  package init(_ stored: StoredState, from path: String) throws(StoreError) {
    let records: [String: HostAddressLease] = try stored.records(.hostAddressLease, from: path)
    for (name, lease) in records {
      if let subnet = IPv4Prefix(name) { bySubnet[subnet] = lease }
    }
  }

  /// Adds what versions before 0.6.0 recorded: the subnets that the host announces as exposed on
  /// demand, and the addresses of `weft expose`.
  package mutating func merge(announced: [IPv4Prefix], gateways: [IPv4Prefix]) {
    for subnet in announced { bySubnet[subnet, default: HostAddressLease()].isRestricted = true }
    for gateway in gateways { bySubnet[gateway.subnet]?.pinned.insert(gateway.address) }
  }

  /// Stores a lease, or removes it if nil.
  mutating func set(_ lease: HostAddressLease?, in subnet: IPv4Prefix, _ outbox: inout EventOutbox)
  {
    let old: HostAddressLease? = bySubnet[subnet]
    guard lease != old else { return }
    bySubnet[subnet] = lease
    outbox.save([StoreChange(.hostAddressLease, "\(subnet)", lease)])
    if old?.isRestricted == true || lease?.isRestricted == true { announce(&outbox) }
  }

  func announce(_ outbox: inout EventOutbox) {
    let subnets: [IPv4Prefix] = bySubnet.filter(\.value.isRestricted).keys.sorted {
      ($0.address, $0.length) < ($1.address, $1.length)
    }
    outbox.send(.replicator(.exposedOnDemand(subnets)))
  }
}
