// SPDX-License-Identifier: Apache-2.0

internal import Nftables

/// Hashes of a table as the kernel lists it, comparable only within this process.
///
/// The elements of dynamic sets are left out. Constants are from linux/netfilter/nf_tables.h.
struct NftablesSnapshot {
  /// For more chains than this, one dump of the table's rules is cheaper than one for each chain.
  private static let singleDumpCountMax: Int = 16

  private(set) var chains: Set<String> = []
  /// The names of the non-anonymous sets and maps.
  private(set) var sets: Set<String> = []
  /// The hash of each rule, by chain.
  private(set) var rules: [String: [Int]] = [:]
  /// The hash of the elements, by set.
  var elements: [String: Int] = [:]
  /// The hash of the declarations of the table, its chains and its sets.
  private var declarations: Int = 0

  /// Reads all declarations, and the contents of the named chains and sets; nil stands for all.
  init(
    of table: NFTTable, rulesOf wantedChains: Set<String>? = nil,
    elementsOf wantedSets: Set<String>? = nil, _ socket: inout NetlinkSocket
  ) throws(HostNetworkError) {
    func query(_ kind: NftablesQuery.Kind, in parent: String? = nil) -> NftablesQuery {
      NftablesQuery(kind: kind, table: table, parent: parent)
    }
    // NFTA_TABLE_FLAGS.
    var hashes: [Int] = try socket.dump(query(.table)) { $0.hash(of: [2]) }
    guard !hashes.isEmpty else { return }
    for chain in try socket.dump(query(.chain), parse: { $0 }) {
      chains.insert(chain[type: 3]?.text ?? "")
      hashes.append(chain.hash(of: [2, 5]))  // NFTA_CHAIN_HANDLE and NFTA_CHAIN_POLICY.
    }
    for set in try socket.dump(query(.set), parse: { $0 }) {
      hashes.append(set.hash(of: [16]))  // NFTA_SET_HANDLE.
      let flags: UInt64 = set[type: 3]?.bigEndian ?? 0
      guard flags & 0x01 == 0, let name = set[type: 2]?.text else { continue }  // NFT_SET_ANONYMOUS
      sets.insert(name)
      guard flags & 0x20 == 0, wantedSets?.contains(name) ?? true else { continue }  // NFT_SET_EVAL
      let lists: [[Int]] = try socket.dump(query(.elements, in: name)) {
        $0[type: 3]?.children.map(\.payload.hashValue)
      }
      // The dump is unordered, and may repeat elements while the set is being resized.
      elements[name] = Set(lists.joined()).hashValue
    }
    declarations = hashes.hashValue
    for chain in wantedChains ?? chains { rules[chain] = [] }
    let parents: [String?] = rules.count > Self.singleDumpCountMax ? [nil] : Array(rules.keys)
    for parent in parents {
      // NFTA_RULE_CHAIN; NFTA_RULE_EXPRESSIONS and NFTA_RULE_USERDATA.
      let found: [(chain: String, hash: Int)] = try socket.dump(query(.rule, in: parent)) {
        ($0[type: 2]?.text ?? "", $0.hash(of: [4, 7]))
      }
      for rule in found { rules[rule.chain]?.append(rule.hash) }
    }
  }

  /// Whether all that this snapshot has read is as in `earlier`.
  func agrees(with earlier: NftablesSnapshot) -> Bool {
    declarations == earlier.declarations && rules.allSatisfy { earlier.rules[$0] == $1 }
      && elements.allSatisfy { earlier.elements[$0] == $1 }
  }

  /// Takes the contents that this snapshot has not read from `earlier`.
  mutating func complete(from earlier: NftablesSnapshot) {
    for chain in chains where rules[chain] == nil { rules[chain] = earlier.rules[chain] }
    for set in sets where elements[set] == nil { elements[set] = earlier.elements[set] }
  }
}

extension NftablesObject {
  fileprivate func hash(of types: [Int]) -> Int { types.map { self[type: $0]?.payload }.hashValue }
}
