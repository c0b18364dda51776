// SPDX-License-Identifier: Apache-2.0

/// What the kernel has in our table, read without libnftables, whose listing of a large one takes
/// seconds and hundreds of MiB.
///
/// Clients that the kernel keeps for affinity do not count. Numbers are those of
/// linux/netfilter/nf_tables.h.
struct TableSurvey {
  /// The names of its chains.
  private(set) var chains: Set<String> = []
  /// Those of its sets and maps that have one.
  private(set) var sets: Set<String> = []
  /// Its rules and the elements of its sets, as `FirewallRules.entryCount`.
  private(set) var entryCount: Int = 0
  /// Another number if anything else is different; for this process alone.
  private(set) var digest: Int = 0

  private let header: NetfilterHeader

  private static let name: String = "weft"

  /// Reads it; all is empty if there is no such table.
  init(isIPv6: Bool = false) throws(HostNetworkError) {
    var netlink = try NetlinkSocket(family: .netfilter)
    var hasher: Hasher = Hasher()
    header = NetfilterHeader(isIPv6: isIPv6)
    let tables = try dump(1, "NFT_MSG_GETTABLE", &netlink) { $0[type: 2]?.bigEndian ?? 0 }
    guard let flags = tables.first else { return }
    hasher.combine(flags)
    let found = try dump(4, "NFT_MSG_GETCHAIN", &netlink) {
      (name: $0[type: 3]?.text ?? "", policy: $0[type: 5]?.bigEndian)
    }
    chains = Set(found.map(\.name))
    hasher.combine(found.map(\.policy))
    let rules = try dump(7, "NFT_MSG_GETRULE", &netlink) {
      $0[type: 4]?.payload.hashValue ?? 0
    }
    hasher.combine(rules)
    entryCount = rules.count
    sets = Set(
      try dump(10, "NFT_MSG_GETSET", &netlink) {
        ($0[type: 3]?.bigEndian ?? 0) & 1 == 0 ? $0[type: 2]?.text : nil
      })
    for set in sets.sorted() where !set.hasPrefix(Entrance.clientsPrefix) {
      let call: String = "NFT_MSG_GETSETELEM"
      let parts = try dump(13, call, of: set, &netlink) {
        (attributes) throws(HostNetworkError) in
        try attributes[type: 3]?.nested(call: call).map(\.payload.hashValue)
      }
      // The kernel lists them in no order, and some twice while it resizes a set.
      let elements: Set<Int> = Set(parts.joined())
      hasher.combine(elements)
      entryCount += elements.count
    }
    digest = hasher.finalize()
  }

  /// What `read` makes of each object of a kind in our table, which all name by attribute 1.
  private func dump<Value>(
    _ kind: Int, _ call: String, of set: String? = nil, _ netlink: inout NetlinkSocket,
    read: ([NetlinkAttribute]) throws(HostNetworkError) -> Value?
  ) throws(HostNetworkError) -> [Value] {
    var message = NetlinkMessage(type: 0xa00 | kind, header: header)
    message.append(1, name: Self.name)
    if let set { message.append(2, name: set) }
    return try netlink.dump(message, call: call) { (reply) throws(HostNetworkError) in
      let attributes = try reply.attributes(after: NetfilterHeader.self, call: call)
      return attributes[type: 1]?.text == Self.name ? try read(attributes) : nil
    }
  }
}
