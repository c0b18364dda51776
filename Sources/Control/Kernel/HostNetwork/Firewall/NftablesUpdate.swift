// SPDX-License-Identifier: Apache-2.0

internal import Nftables

/// The nftables transactions that update Weft's table.
///
/// Only differences are written, which preserves session affinity. A transaction must fit one
/// datagram, so large updates are split, but never within a frontend.
struct NftablesUpdate {
  /// A transaction with this many rule commands takes no further frontends.
  private static let commandCountMax: Int = 2000

  /// The nftables transactions, to be run in order.
  private(set) var transactions: [[NFTCommand]] = []

  /// This and the following properties hold the pending transaction, grouped by dependency.
  private var declarations: [NFTCommand] = []
  private var rules: [NFTCommand] = []
  private var added: [NFTSet: [NFTElement]] = [:]
  private var deleted: [NFTSet: [NFTElement]] = [:]
  private var removals: [NFTCommand] = []

  /// Replaces the whole table in one transaction, whether or not it exists.
  init(replacingBy new: FirewallRules) {
    declarations = NFTCommand.removeTable
    if !new.isEmpty {
      declarations.append(.addTable)
      for entrance in new.hostFrontends { write(entrance) }
      fill(with: new)
    }
    commit()
  }

  /// Rewrites the table described by `found`, keeping only its session affinity sets.
  init(from found: NftablesSnapshot, to new: FirewallRules) {
    declarations = [.addTable]
    for entrance in new.hostFrontends {
      write(entrance)
      commitIfLong()
    }
    commit()
    let chains: Set<String> = found.chains.subtracting(new.hostFrontends.map(\.key.name))
    let sets: Set<String> = found.sets.subtracting(new.hostFrontends.flatMap(\.clientSets))
    let maps: [String] = ServiceFrontend.SetKind.entrance.sets.map(\.name)
    declarations = chains.map(NFTCommand.flushChain)
    declarations += maps.filter(sets.contains).map(NFTCommand.flushSet)
    declarations += sets.map(NFTCommand.deleteSet) + chains.map(NFTCommand.deleteChain)
    fill(with: new)
    commit()
  }

  /// Updates the table incrementally. Neither `old` nor `new` may be empty.
  init(from old: FirewallRules, to new: FirewallRules) {
    for (before, after) in zip(old.addressSets, new.addressSets)
    where before.addresses != after.addresses {
      deleted[after.declaration] = before.addresses.subtracting(after.addresses).map(after.element)
      added[after.declaration] = after.addresses.subtracting(before.addresses).map(after.element)
    }
    let (before, after): ([NFTChain], [NFTChain]) = (old.chains, new.chains)
    // The rules that jump to a range's chain may come a transaction before the chain's own.
    if before != after {
      declarations += new.hostFrontends.filter(\.key.isRange).map(\.chain).map {
        .addChain($0.name, $0.kind)
      }
    }
    for chain in after where !before.contains(chain) { write(chain) }
    for chain in before where !after.contains(where: { $0.name == chain.name }) {
      remove(chain.name)
    }
    if old.hostFrontends != new.hostFrontends { change(old.hostFrontends, to: new.hostFrontends) }
    commit()
  }

  private mutating func change(_ old: [ServiceFrontend], to new: [ServiceFrontend]) {
    var left = Dictionary(old.map { ($0.key, $0) }) { first, _ in first }
    var sets: Set<String> = []
    for entrance in new {
      let before: ServiceFrontend? = left.removeValue(forKey: entrance.key)
      guard before != entrance else { continue }
      sets.formUnion(before?.clientSets ?? [])
      write(entrance)
      move(entrance.key, from: before?.roles ?? [], to: entrance.roles)
      commitIfLong()
    }
    for entrance in left.values {
      sets.formUnion(entrance.clientSets)
      move(entrance.key, from: entrance.roles, to: [])
      remove(entrance.key.name)
      commitIfLong()
    }
    guard !sets.isEmpty else { return }
    removals += sets.subtracting(new.flatMap(\.clientSets)).map(NFTCommand.deleteSet)
  }

  /// Adds everything except the frontends' chains.
  private mutating func fill(with new: FirewallRules) {
    declarations += ServiceFrontend.SetKind.allCases.flatMap(\.sets).map(NFTCommand.addSet)
    for set in new.addressSets {
      declarations.append(.addSet(set.declaration))
      added[set.declaration] = set.addresses.map(set.element)
    }
    for chain in new.chains { write(chain) }
    for entrance in new.hostFrontends { move(entrance.key, from: [], to: entrance.roles) }
  }

  private mutating func write(_ entrance: ServiceFrontend) {
    declarations += entrance.clientSets.sorted().map {
      .addSet(NFTSet($0, key: [.source], kind: .dynamic))
    }
    write(entrance.chain)
  }

  private mutating func write(_ chain: NFTChain) {
    declarations.append(.addChain(chain.name, chain.kind))
    rules.append(.flushChain(chain.name))
    rules += chain.rules.map { .addRule($0, chain: chain.name) }
  }

  private mutating func remove(_ chain: String) {
    rules.append(.flushChain(chain))
    removals.append(.deleteChain(chain))
  }

  private mutating func move(
    _ key: ServiceFrontend.Key, from old: Set<ServiceFrontend.SetKind>,
    to new: Set<ServiceFrontend.SetKind>
  ) {
    for role in old.symmetricDifference(new) {
      let set: NFTSet = role.set(hasAddress: key.address != nil)
      if new.contains(role) {
        added[set, default: []].append(
          NFTElement(key.values, verdict: role == .entrance ? .jump(key.name) : nil))
      } else {
        deleted[set, default: []].append(NFTElement(key.values))
      }
    }
  }

  private mutating func commitIfLong() {
    if rules.count >= Self.commandCountMax { commit() }
  }

  private mutating func commit() {
    var all: [NFTCommand] = declarations + rules
    for (set, elements) in deleted where !elements.isEmpty {
      all.append(.deleteElements(set, elements))
    }
    for (set, elements) in added where !elements.isEmpty { all.append(.addElements(set, elements)) }
    all += removals
    if !all.isEmpty { transactions.append(all) }
    (declarations, rules, added, deleted, removals) = ([], [], [:], [:], [])
  }
}
