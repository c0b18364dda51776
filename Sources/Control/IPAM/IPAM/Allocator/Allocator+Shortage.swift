// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Presence

extension AddressAllocator {
  /// A shorter absence may be a reboot.
  private static let strandedAfter: Duration = .seconds(120)

  /// Warns if absent hosts own three quarters of the free addresses of a subnet that this host
  /// uses. Each new host takes half of a peer's rest, so a few more replacements use that up.
  func strandedAddresses(at now: Duration) -> String? {
    let absent: Set<PeerName> = ring.owners.filter {
      $0 != name && presence.absence(of: $0, at: now) >= Self.strandedAfter
    }
    guard !absent.isEmpty else { return nil }
    for subnet in [settings.defaultSubnet] + allocations.subnets {
      let range = AddressRange(hostsOf: subnet)
      var counts: [PeerName: UInt64] = [name: UInt64(free.count(in: range))]
      for (index, entry) in ring.entries.enumerated() where entry.peer != name {
        let size: UInt32 = ring.range(at: index).intersection(range).count
        counts[entry.peer, default: 0] += UInt64(min(entry.free, size))
      }
      let owners: [PeerName] = absent.filter { counts[$0] != 0 }
        .sorted { (counts[$0] ?? 0, $0) > (counts[$1] ?? 0, $1) }
      let stranded: UInt64 = owners.reduce(0) { $0 + (counts[$1] ?? 0) }
      let left: UInt64 = counts.values.reduce(0, +) - stranded
      guard stranded > 3 * left else { continue }
      let names: String = owners.prefix(3).map(title).joined(separator: ", ")
      return """
        about \(left) addresses of \(subnet) are left, because unreachable hosts own \(stranded): \
        \(names)\(owners.count > 3 ? " and \(owners.count - 3) more" : ""); run 'weft remove' or \
        'weft rmpeer' for those that are gone, and invite short-lived hosts with --ephemeral
        """
    }
    return nil
  }
}
