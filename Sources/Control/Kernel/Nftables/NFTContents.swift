// SPDX-License-Identifier: Apache-2.0

/// What a table should hold. Without chains, the table should not exist.
package struct NFTContents: Sendable {
  package var chains: [NFTChain]
  /// The sets with their elements. Packets fill the dynamic sets.
  package var sets: [NFTSet: Set<NFTElement>] = [:]
  /// By the name of the part's chain.
  package var parts: [String: any NFTPart] = [:]
  /// Applied to every value that is written or deleted; see `NFTBatch`.
  package var substitute: @Sendable (NFTValue) -> NFTValue = { $0 }

  package init(chains: [NFTChain] = []) { self.chains = chains }

  package var isEmpty: Bool { chains.isEmpty }

  /// `sets`, merged with those of the parts.
  var allSets: [NFTSet: Set<NFTElement>] {
    var all: [NFTSet: Set<NFTElement>] = sets
    for (set, elements) in parts.values.flatMap(\.sets) {
      all[set, default: []].formUnion(elements)
    }
    return all
  }

  /// Returns the contents without the chains and parts that are the same in `other`.
  func subtracting(_ other: NFTContents) -> NFTContents {
    let others: [String: NFTChain] = Dictionary(other.chains.map { ($0.name, $0) }) { $1 }
    var rest = NFTContents(chains: chains.filter { $0 != others[$0.name] })
    rest.sets = sets
    rest.parts = parts.filter { name, part in !part.isEqual(to: other.parts[name]) }
    return rest
  }
}

/// One of many independent chains of a table, whose rules are generated only when it has changed.
package protocol NFTPart: Equatable, Sendable {
  /// A regular chain that refers to no other chain, and only to dynamic sets.
  var chain: NFTChain { get }
  /// The chain's dynamic sets, and the elements that the part adds to the sets of the table.
  var sets: [NFTSet: Set<NFTElement>] { get }
}

extension NFTPart {
  fileprivate func isEqual(to other: (any NFTPart)?) -> Bool { other as? Self == self }
}
