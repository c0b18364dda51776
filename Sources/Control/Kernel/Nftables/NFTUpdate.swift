// SPDX-License-Identifier: Apache-2.0

/// The transactions that give a table new contents, and keep the elements of its dynamic sets.
///
/// A transaction must fit one datagram, so the chains of many parts take several. Everything else
/// changes in the last transaction. An update that ends early therefore leaves each chain either
/// old or new, and no new chain reachable.
package struct NFTUpdate {
  /// A transaction with this many commands takes no further parts.
  private static let commandCountMax: Int = 2000

  package private(set) var transactions: [[NFTCommand]] = [[]]
  /// The number of rules in each chain that is written.
  package private(set) var ruleCounts: [String: Int] = [:]
  /// The names of the sets that are declared, or whose elements change.
  package private(set) var changedSets: Set<String> = []

  /// Writes only the differences.
  package init(from old: NFTContents, to new: NFTContents) {
    let before: NFTContents = old.subtracting(new)
    let after: NFTContents = new.subtracting(old)
    let oldSets: [NFTSet: Set<NFTElement>] = before.allSets
    var unused: Set<NFTSet> = Set(oldSets.keys).subtracting(after.allSets.keys)
    // Unchanged parts may share a dynamic set with a changed part.
    if !unused.isEmpty { unused.subtract(new.allSets.keys) }
    write(
      after, replacing: Set(before.chains.map(\.name) + before.parts.keys),
      deleting: unused.map(\.name), over: oldSets)
  }

  /// Rewrites a table of which only the names of the chains and sets are known, or creates it.
  package init(chains: Set<String>, sets: Set<String>, to new: NFTContents) {
    let dynamic: [String] = new.allSets.keys.filter { $0.kind == .dynamic }.map(\.name)
    append([.addTable])
    write(new, replacing: chains, deleting: Array(sets.subtracting(dynamic)), over: [:])
  }

  private mutating func write(
    _ new: NFTContents, replacing oldChains: Set<String>, deleting unusedSets: [String],
    over oldSets: [NFTSet: Set<NFTElement>]
  ) {
    for part in new.parts.values { write(part) }
    append(oldChains.subtracting(new.parts.keys).map(NFTCommand.flushChain))
    // Before Linux 6.4, only a flush releases a map's chains.
    append(unusedSets.flatMap { [.flushSet($0), .deleteSet($0)] })
    append(new.chains.map { .addChain($0.name, $0.kind) })
    for set in new.sets.keys.sorted(by: { $0.name < $1.name }) where oldSets[set] == nil {
      append([.addSet(set)])
      changedSets.insert(set.name)
    }
    for (set, elements) in new.allSets { change(set, from: oldSets[set] ?? [], to: elements) }
    for chain in new.chains { addRules(of: chain) }
    append(oldChains.subtracting(ruleCounts.keys).map(NFTCommand.deleteChain))
  }

  private mutating func write(_ part: any NFTPart) {
    if transactions.last?.count ?? 0 >= Self.commandCountMax { transactions.append([]) }
    let chain: NFTChain = part.chain
    append(part.sets.keys.filter { $0.kind == .dynamic }.map(NFTCommand.addSet))
    append([.addChain(chain.name, chain.kind), .flushChain(chain.name)])
    addRules(of: chain)
  }

  private mutating func addRules(of chain: NFTChain) {
    append(chain.rules.map { .addRule($0, chain: chain.name) })
    ruleCounts[chain.name] = chain.rules.count
  }

  private mutating func change(_ set: NFTSet, from old: Set<NFTElement>, to new: Set<NFTElement>) {
    guard old != new else { return }
    changedSets.insert(set.name)
    if set.kind == .intervals, !old.isEmpty {
      // The kernel's elements are the bounds of the merged intervals.
      append([.flushSet(set.name), .addElements(set, Array(new))])
    } else {
      append([.deleteElements(set, old.subtracting(new).map { NFTElement($0.key) })])
      append([.addElements(set, Array(new.subtracting(old)))])
    }
  }

  private mutating func append(_ commands: [NFTCommand]) {
    transactions[transactions.count - 1] += commands
  }
}
