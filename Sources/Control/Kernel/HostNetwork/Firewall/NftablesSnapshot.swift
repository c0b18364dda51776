// SPDX-License-Identifier: Apache-2.0

internal import Nftables

/// A summary of Weft's table as installed in the kernel, used to detect external changes.
///
/// Session affinity entries are excluded. Constants are from linux/netfilter/nf_tables.h.
struct NftablesSnapshot {
  private(set) var chains: Set<String> = []
  /// The names of the non-anonymous sets and maps.
  private(set) var sets: Set<String> = []
  /// The number of rules and set elements, comparable with `FirewallRules.entryCount`.
  private(set) var entryCount: Int = 0
  /// A hash of the table's contents, comparable only within this process.
  private(set) var digest: Int = 0

  init(isIPv6: Bool = false) throws(HostNetworkError) {
    try self.init(of: FirewallRules.table(isIPv6: isIPv6))
  }

  /// Reads the table from the kernel. The snapshot is empty if it does not exist.
  init(of table: NFTTable) throws(HostNetworkError) {
    var netlink = try NetlinkSocket(family: .netfilter)
    var hasher = Hasher()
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
      // The dump is unordered, and may repeat elements while the set is being resized.
      let elements: Set<Int> = Set(parts.joined())
      hasher.combine(elements)
      entryCount += elements.count
    }
    digest = hasher.finalize()
  }
}
