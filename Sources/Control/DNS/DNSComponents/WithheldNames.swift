// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet

/// Keeps the local records out of the registry whose addresses may now belong to another host, or
/// whose port has lost its client. They stay in the store, and return with their addresses.
struct WithheldNames {
  var lostAddresses: Set<IPv4Address> = []
  var disconnectedAddresses: Set<IPv4Address> = []
  private var entries: [GossipedDNSRecord] = []

  /// Call before the registry's changes are announced.
  mutating func update(_ registry: inout NameRegistry, wallClock: Int64) {
    let addresses: Set<IPv4Address> = lostAddresses.union(disconnectedAddresses)
    if entries.contains(where: { !addresses.contains($0.address) }) { restore(to: &registry) }
    for address in addresses.sorted() {
      let own: [GossipedDNSRecord] = registry.hostnames(at: address).flatMap(registry.entries(of:))
        .filter { $0.origin == registry.name && $0.address == address }
      guard !own.isEmpty else { continue }
      let new: [GossipedDNSRecord] = own.filter { entry(like: $0) == nil }
      entries += new
      registry.remove(address: address, wallClock: wallClock)
    }
  }

  /// Returns the withheld record for which a tombstone stands, if there is one.
  func entry(like other: GossipedDNSRecord) -> GossipedDNSRecord? {
    entries.first {
      ($0.address, $0.hostname, $0.container) == (other.address, other.hostname, other.container)
    }
  }

  /// Puts all records back until the next `update`, so that a removal finds them.
  mutating func restore(to registry: inout NameRegistry) {
    // The registry has accepted these records before.
    for entry in entries {
      _ = try? registry.add(entry.hostname, entry.address, for: entry.container)
    }
    entries = []
  }
}
