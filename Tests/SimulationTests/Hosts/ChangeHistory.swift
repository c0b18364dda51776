// SPDX-License-Identifier: Apache-2.0

/// Tracks the causal order of policy and service changes, to detect a host reverting to an old
/// state.
///
/// Ignores versions and clocks. A change supersedes its host's state at the time; either of two
/// concurrent changes may win.
struct ChangeHistory {
  /// The ID of the change that a host reports for each listed name.
  typealias Listing = [String: Int]

  private struct Change {
    let name: String
    let isRemoval: Bool
    var replaced: Set<Int> = []
  }

  private let names: [String]
  /// Starts with a removal for each name, representing the initial absence.
  private var changes: [Change]
  /// Superseded changes, by host.
  private var outdated: [Int: Set<Int>] = [:]
  /// Changes that must remain superseded after a restart.
  private var outdatedOnDisk: [Int: Set<Int>] = [:]
  private var listings: [Int: Listing] = [:]

  init(names: [String]) {
    self.names = names
    changes = names.map { Change(name: $0, isRemoval: true) }
  }

  var next: Int { changes.count }

  /// Records a change and returns its ID.
  mutating func add(_ name: String, isRemoval: Bool, on host: Int) -> Int {
    var replaced = outdated[host, default: []].filter { changes[$0].name == name }
    replaced.formUnion([names.firstIndex(of: name), listings[host]?[name]].compactMap(\.self))
    changes.append(Change(name: name, isRemoval: isRemoval, replaced: replaced))
    outdated[host, default: []].formUnion(replaced)
    return changes.count - 1
  }

  /// Records that the host has acknowledged a change as durable.
  mutating func acknowledge(_ change: Int, on host: Int) {
    outdatedOnDisk[host, default: []].formUnion(changes[change].replaced)
  }

  /// Records that the host's entire state is on disk.
  mutating func recordSaved(on host: Int) { outdatedOnDisk[host] = outdated[host] }

  /// Records the loss of a host's disk.
  mutating func recordLoss(on host: Int) { outdatedOnDisk[host] = nil }

  mutating func noteStart(of host: Int, readsDisk: Bool) {
    outdated[host] = readsDisk ? outdatedOnDisk[host] : nil
    listings[host] = nil
  }

  /// Records a host's listing. Returns an error if it has regressed.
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
