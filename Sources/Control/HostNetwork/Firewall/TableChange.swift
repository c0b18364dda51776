// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// A chain of our table, in the words of nft(8).
struct FirewallChain: Equatable {
  let name: String
  /// Its type, hook and priority; nil if only rules lead there.
  let hook: String?
  let rules: [String]

  init(_ name: String, hook: String? = nil, rules: [String]) {
    self.name = name
    self.hook = hook
    self.rules = rules
  }
}

/// The commands of nft(8) that give our table other rules.
///
/// They name only what differs, so the clients that the kernel keeps for affinity stay. libnftables
/// takes 5 KiB for each rule of a transaction; so many entrances are several, none of which leaves
/// an entrance half changed.
struct TableChange {
  /// Commands from which on a transaction takes no further entrance.
  private static let commandCountMax: Int = 2000
  private static let table: String = FirewallRules.table

  /// To be run in order.
  private(set) var transactions: [String] = []

  /// The transaction that is being put together, in the order in which the kernel needs it.
  private var declarations: [String] = []
  private var rules: [String] = []
  private var added: [String: [String]] = [:]
  private var deleted: [String: [String]] = [:]
  private var removals: [String] = []

  /// Replaces the table in one transaction, whatever it is like and whether it is there or not.
  init(replacingBy new: FirewallRules) {
    declarations = ["add table \(Self.table)", "delete table \(Self.table)"]
    if !new.isEmpty {
      declarations.append("add table \(Self.table)")
      for entrance in new.entrances { write(entrance) }
      fill(with: new)
    }
    commit()
  }

  /// Replaces all of a table but its clients, which has the chains and sets of `found`.
  init(from found: TableSurvey, to new: FirewallRules) {
    declarations = ["add table \(Self.table)"]
    for entrance in new.entrances {
      write(entrance)
      commitIfLong()
    }
    commit()
    let chains: Set<String> = found.chains.subtracting(new.entrances.map(\.key.name))
    let sets: Set<String> = found.sets.subtracting(new.entrances.flatMap(\.clientSets))
    let maps: [String] = [true, false].map(Entrance.Role.entrance.name)
    declarations =
      chains.map { "flush chain \(Self.table) \($0)" }
      + maps.filter(sets.contains).map { "flush map \(Self.table) \($0)" }
      + sets.map { "delete set \(Self.table) \($0)" }
      + chains.map { "delete chain \(Self.table) \($0)" }
    fill(with: new)
    commit()
  }

  /// Changes a table that has the rules `old`; neither is empty.
  init(from old: FirewallRules, to new: FirewallRules) {
    for (before, after) in zip(old.addressSets, new.addressSets)
    where before.addresses != after.addresses {
      deleted[after.name] = before.addresses.subtracting(after.addresses).map(after.element)
      added[after.name] = after.addresses.subtracting(before.addresses).map(after.element)
    }
    let (before, after): ([FirewallChain], [FirewallChain]) = (old.chains, new.chains)
    for chain in after where !before.contains(chain) { write(chain) }
    for chain in before where !after.contains(where: { $0.name == chain.name }) {
      remove(chain.name)
    }
    if old.entrances != new.entrances { change(old.entrances, to: new.entrances) }
    commit()
  }

  private mutating func change(_ old: [Entrance], to new: [Entrance]) {
    var left = Dictionary(old.map { ($0.key, $0) }) { first, _ in first }
    var sets: Set<String> = []
    for entrance in new {
      let before: Entrance? = left.removeValue(forKey: entrance.key)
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
    removals += sets.subtracting(new.flatMap(\.clientSets)).map { "delete set \(Self.table) \($0)" }
  }

  /// Adds all but the chains of entrances.
  private mutating func fill(with new: FirewallRules) {
    declarations += Entrance.Role.allCases.flatMap(\.declarations).map { "add \($0)" }
    for set in new.addressSets {
      declarations.append("add set \(Self.table) \(set.name) { type \(set.type); }")
      added[set.name] = set.addresses.map(set.element)
    }
    for chain in new.chains { write(chain) }
    for entrance in new.entrances { move(entrance.key, from: [], to: entrance.roles) }
  }

  private mutating func write(_ entrance: Entrance) {
    declarations += entrance.clientSets.sorted().map {
      "add set \(Self.table) \($0) { type ipv4_addr; flags dynamic,timeout; }"
    }
    write(entrance.chain)
  }

  private mutating func write(_ chain: FirewallChain) {
    let place: String = "\(Self.table) \(chain.name)"
    declarations.append("add chain \(place)" + (chain.hook.map { " { type \($0); }" } ?? ""))
    rules += ["flush chain \(place)"] + chain.rules.map { "add rule \(place) \($0)" }
  }

  private mutating func remove(_ chain: String) {
    rules.append("flush chain \(Self.table) \(chain)")
    removals.append("delete chain \(Self.table) \(chain)")
  }

  private mutating func move(
    _ key: Entrance.Key, from old: Set<Entrance.Role>, to new: Set<Entrance.Role>
  ) {
    for role in old.symmetricDifference(new) {
      let set: String = role.name(hasAddress: key.address != nil)
      if new.contains(role) {
        added[set, default: []].append(
          key.element + (role == .entrance ? " : jump \(key.name)" : ""))
      } else {
        deleted[set, default: []].append(key.element)
      }
    }
  }

  private mutating func commitIfLong() {
    if rules.count >= Self.commandCountMax { commit() }
  }

  private mutating func commit() {
    func elements(_ verb: String, _ sets: [String: [String]]) -> [String] {
      sets.filter { !$1.isEmpty }.map {
        "\(verb) element \(Self.table) \($0) \(FirewallRules.set($1))"
      }
    }
    let all: [String] =
      declarations + rules + elements("delete", deleted) + elements("add", added) + removals
    if !all.isEmpty { transactions.append(all.joined(separator: "\n")) }
    (declarations, rules, added, deleted, removals) = ([], [], [:], [:], [])
  }
}
