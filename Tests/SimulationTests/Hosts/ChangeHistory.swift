// SPDX-License-Identifier: Apache-2.0

/// All changes of policies and services in a world, and which of them a host may not go back to.
///
/// It knows nothing of versions and clocks. A change replaces what its host had when it was made;
/// of two that were made apart from each other either may win. A change is known by its number.
struct ChangeHistory {
  /// The change that a host shows for each name; none for what it does not list.
  typealias Listing = [String: Int]

  private struct Change {
    let name: String
    let isRemoval: Bool
    var replaced: Set<Int> = []
  }

  private let names: [String]
  /// The first ones say of each name that there is no such thing yet.
  private var changes: [Change]
  /// By host.
  private var outdated: [Int: Set<Int>] = [:]
  /// Those of them that stay so after a restart.
  private var outdatedOnDisk: [Int: Set<Int>] = [:]
  private var listings: [Int: Listing] = [:]

  init(names: [String]) {
    self.names = names
    changes = names.map { Change(name: $0, isRemoval: true) }
  }

  /// The number of the next change.
  var next: Int { changes.count }

  /// A host makes a change; returns its number.
  mutating func add(_ name: String, isRemoval: Bool, on host: Int) -> Int {
    var replaced = outdated[host, default: []].filter { changes[$0].name == name }
    replaced.formUnion([names.firstIndex(of: name), listings[host]?[name]].compactMap(\.self))
    changes.append(Change(name: name, isRemoval: isRemoval, replaced: replaced))
    outdated[host, default: []].formUnion(replaced)
    return changes.count - 1
  }

  /// The host has said that a change is done.
  mutating func acknowledge(_ change: Int, on host: Int) {
    outdatedOnDisk[host, default: []].formUnion(changes[change].replaced)
  }

  /// All that a host knows is on its disk.
  mutating func recordSaved(on host: Int) { outdatedOnDisk[host] = outdated[host] }

  /// A host has a new disk.
  mutating func recordLoss(on host: Int) { outdatedOnDisk[host] = nil }

  /// A host starts, with what is on its disk or with nothing.
  mutating func noteStart(of host: Int, readsDisk: Bool) {
    outdated[host] = readsDisk ? outdatedOnDisk[host] : nil
    listings[host] = nil
  }

  /// Notes what a host shows; returns what is wrong with that.
  mutating func record(_ listing: Listing, of host: Int) -> String? {
    var outdated = outdated[host, default: []]
    for name in names {
      if let before = listings[host]?[name], before != listing[name] { outdated.insert(before) }
      let meant =
        listing[name].map { [$0] }
        ?? changes.indices.filter { changes[$0].name == name && changes[$0].isRemoval }
      let possible = meant.filter { !outdated.contains($0) }
      guard let first = possible.first else {
        return listing[name].map { "host \(host) has gone back to change \($0) of \(name)" }
          ?? "host \(host) has lost \(name)"
      }
      if possible.count == 1 { outdated.formUnion(changes[first].replaced) }
    }
    (self.outdated[host], listings[host]) = (outdated, listing)
    return nil
  }
}
