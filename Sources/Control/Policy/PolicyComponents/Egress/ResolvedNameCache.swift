// SPDX-License-Identifier: Apache-2.0

internal import DNS
package import Inet

/// The external names that one container has resolved. Times are Unix time in seconds.
package struct ResolvedNameCache: Equatable, Sendable {
  struct Entry: Hashable {
    let name: DomainName
    let address: UnderlayAddress

    /// Most entries share their name, which is also slower to compare.
    static func == (left: Entry, right: Entry) -> Bool {
      left.address == right.address && left.name == right.name
    }
  }

  static let capacity: Int = 2048

  /// When each entry expires, in Unix seconds.
  private(set) var expiries: [Entry: Int] = [:]
  /// A lower bound of all `expiries`.
  private(set) var nextExpiry: Int = .max
  /// The entries that were added, extended or removed since they were last stored.
  var unsaved: Set<Entry> = []

  package func name(of address: UnderlayAddress) -> String? {
    expiries.keys.filter { $0.address == address }.map(\.name.policyText).min()
  }

  mutating func set(_ entry: Entry, expiry: Int?) {
    expiries[entry] = expiry
    nextExpiry = min(nextExpiry, expiry ?? .max)
    unsaved.insert(entry)
  }

  /// Returns whether an entry was removed.
  @discardableResult
  mutating func remove(where isUnwanted: (Entry) -> Bool) -> Bool {
    let unwanted: [Entry] = expiries.keys.filter(isUnwanted)
    for entry in unwanted { set(entry, expiry: nil) }
    return !unwanted.isEmpty
  }

  /// Removes expired entries, but extends those of `servers` by `grace`.
  mutating func expire(at now: Int, grace: Int, servers: [UnderlayAddress: Bool]) {
    for (entry, expiry) in expiries where expiry <= now {
      set(entry, expiry: servers[entry.address] == nil ? nil : now + grace)
    }
    nextExpiry = expiries.values.min() ?? .max
  }

  /// Removes a quarter of the entries. Those without open connections go first, and among them the
  /// oldest of names with many addresses, so that a rotating name displaces no other name.
  mutating func evict(servers: [UnderlayAddress: Bool]) {
    var ranked: [(entry: Entry, rank: (Int, Int, Int))] = []
    for entries in Dictionary(grouping: expiries, by: \.key.name).values {
      for (newerCount, one) in entries.sorted(by: { $0.value > $1.value }).enumerated() {
        let openness: Int = servers[one.key.address] == true ? 1 : 0
        ranked.append((one.key, (openness, -(newerCount / 64), one.value)))
      }
    }
    for (entry, _) in ranked.sorted(by: { $0.rank < $1.rank }).prefix((ranked.count + 3) / 4) {
      set(entry, expiry: nil)
    }
  }
}

extension ResolvedName {
  var entries: [ResolvedNameCache.Entry] { addresses.map { .init(name: name, address: $0) } }
}

extension DomainName {
  /// The name as policies spell it: in lower case, without the trailing dot.
  var policyText: String { description.dropLast().lowercased() }
}
