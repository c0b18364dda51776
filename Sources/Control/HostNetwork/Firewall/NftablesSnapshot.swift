// SPDX-License-Identifier: Apache-2.0

internal import Nftables

/// A summary of what the kernel has in Weft's table.
///
/// Clients that the kernel keeps for affinity do not count. Numbers are those of
/// linux/netfilter/nf_tables.h.
struct NftablesSnapshot {
  /// The names of its chains.
  private(set) var chains: Set<String> = []
  /// Those of its sets and maps that have one.
  private(set) var sets: Set<String> = []
  /// Its rules and the elements of its sets, as `FirewallRules.entryCount`.
  private(set) var entryCount: Int = 0
  /// Another number if anything else is different; for this process alone.
  private(set) var digest: Int = 0

  /// Reads it; all is empty if there is no such table.
  init(isIPv6: Bool = false) throws(HostNetworkError) {
    var netlink = try NetlinkSocket(family: .netfilter)
    var hasher = Hasher()
    let table: NFTTable = FirewallRules.table(isIPv6: isIPv6)
    func query(_ kind: NftablesQuery.Kind, set: String? = nil) -> NftablesQuery {
      NftablesQuery(kind: kind, table: table, set: set)
    }
    let tables = try netlink.dump(query(.table)) { $0[type: 2]?.bigEndian ?? 0 }
    guard let flags = tables.first else { return }
    hasher.combine(flags)
    let found = try netlink.dump(query(.chain)) {
      (name: $0[type: 3]?.text ?? "", policy: $0[type: 5]?.bigEndian)
    }
    chains = Set(found.map(\.name))
    hasher.combine(found.map(\.policy))
    let rules = try netlink.dump(query(.rule)) { $0[type: 4]?.payload.hashValue ?? 0 }
    hasher.combine(rules)
    entryCount = rules.count
    sets = Set(
      try netlink.dump(query(.set)) {
        ($0[type: 3]?.bigEndian ?? 0) & 1 == 0 ? $0[type: 2]?.text : nil
      })
    for set in sets.sorted() where !set.hasPrefix(ServiceFrontend.clientsPrefix) {
      let parts = try netlink.dump(query(.elements, set: set)) {
        $0[type: 3]?.children.map(\.payload.hashValue)
      }
      // The kernel lists them in no order, and some twice while it resizes a set.
      let elements: Set<Int> = Set(parts.joined())
      hasher.combine(elements)
      entryCount += elements.count
    }
    digest = hasher.finalize()
  }
}
