// SPDX-License-Identifier: Apache-2.0

// A typed model of nftables and its netlink encoding. The module has only values; `NetlinkSocket`
// in `HostNetwork` sends them to the kernel. Numbers are those of linux/netfilter/nf_tables.h.
//
// Reading order:
// - `NFTTable`, `NFTChain`, `NFTSet`, `NFTCommand`: objects, and changes to them.
// - `NFTRule`, `NFTStatement`, `NFTField`, `NFTValue`: what a rule matches and does.
// - `NFTContents`, `NFTUpdate`: what a table should hold, and the commands that get it there.
// - `NFTBatch`: commands encoded as one atomic transaction.

package enum NFTFamily: UInt8, Sendable {
  case inet = 1
  case ip = 2
  case bridge = 7
  case ip6 = 10

  package var name: String {
    switch self {
    case .inet: "inet"
    case .ip: "ip"
    case .bridge: "bridge"
    case .ip6: "ip6"
    }
  }
}

package struct NFTTable: Hashable, Sendable {
  package let family: NFTFamily
  package let name: String

  package init(_ family: NFTFamily, _ name: String) {
    self.family = family
    self.name = name
  }
}

package enum NFTHook: UInt32, Sendable {
  case prerouting, input, forward, output, postrouting
}

package struct NFTChain: Equatable, Sendable {
  package enum Kind: Equatable, Sendable {
    /// Reached only by jumps.
    case regular
    case filter(NFTHook, priority: Int32, dropsByDefault: Bool = false)
    case nat(NFTHook, priority: Int32)
    /// An output chain after which the kernel routes a packet again if its mark has changed.
    case route(priority: Int32)
  }

  package let name: String
  package let kind: Kind
  package let rules: [NFTRule]

  package init(_ name: String, _ kind: Kind = .regular, rules: [NFTRule]) {
    self.name = name
    self.kind = kind
    self.rules = rules
  }
}

/// The declaration of a set or map.
package struct NFTSet: Hashable, Sendable {
  package enum Kind: Hashable, Sendable {
    case plain
    /// Holds prefixes and ranges of one field. Overlaps are merged only within one command.
    case intervals
    /// Filled by `NFTStatement.update`; elements expire.
    case dynamic
    case verdictMap
    case map(to: NFTField)
  }

  package let name: String
  let key: [NFTField]
  let kind: Kind
  /// `.ip` or `.ip6`, which a set of addresses in an `inet` or `bridge` table needs; else nil.
  let ipVersion: NFTFamily?
  /// The maximum number of elements; nil for the kernel's default, 65,535 in a dynamic set.
  let capacity: Int?

  package init(
    _ name: String, key: [NFTField], kind: Kind = .plain, ipVersion: NFTFamily? = nil,
    capacity: Int? = nil
  ) {
    self.capacity = capacity
    self.name = name
    self.key = key
    self.kind = kind
    self.ipVersion = ipVersion
  }
}

package struct NFTElement: Hashable, Sendable {
  /// One value for each field of the set's key.
  let key: [NFTValue]
  /// What the key maps to; nil unless the set's kind is `.map`.
  let value: NFTValue?
  /// The key's verdict; nil unless the set is a verdict map.
  let verdict: NFTVerdict?

  package init(_ key: [NFTValue], value: NFTValue? = nil, verdict: NFTVerdict? = nil) {
    self.key = key
    self.value = value
    self.verdict = verdict
  }
}

/// A change to a table. Adding an object that exists succeeds; deleting a missing one fails.
package enum NFTCommand: Equatable, Sendable {
  case addTable
  case deleteTable
  case addChain(String, NFTChain.Kind)
  case flushChain(String)
  case deleteChain(String)
  case addSet(NFTSet)
  case flushSet(String)
  case deleteSet(String)
  case addElements(NFTSet, [NFTElement])
  case deleteElements(NFTSet, [NFTElement])
  /// Appends the rule, or inserts it before the rule that has the handle `before`.
  case addRule(NFTRule, chain: String, before: UInt64? = nil)
  case deleteRule(handle: UInt64, chain: String)

  /// Deletes the table if it exists.
  package static let removeTable: [NFTCommand] = [.addTable, .deleteTable]
}
