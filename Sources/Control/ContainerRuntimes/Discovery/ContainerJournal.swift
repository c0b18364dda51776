// SPDX-License-Identifier: Apache-2.0

import ContainerRuntimeAPI

/// This host's containers and their recent changes, so that a socket can fetch only the changes.
///
/// `networks` selects containers as `ListedContainer.restricted(to:)` does; nil selects all.
struct ContainerJournal {
  /// A socket that is further behind may get the whole list.
  static let lengthMin: Int = 1024
  private static let networkSetCountMax: Int = 16

  /// Distinguishes this daemon's versions from those of earlier runs.
  private let instance: String
  private(set) var containers: [String: ListedContainer] = [:]
  /// The IDs of the containers outside each set of networks in use, so that a request after a
  /// change need not examine all containers.
  private var outsiders: [[String]: Set<String>] = [:]
  /// The latest changes, oldest first, each with the state before the change.
  private var entries: [(id: String, before: ListedContainer?)] = []
  /// The number of changes so far.
  private(set) var position: Int = 0

  init(instance: String) { self.instance = instance }

  mutating func set(_ container: ListedContainer?, as id: String) {
    guard containers[id] != container else { return }
    if entries.count == 2 * Self.lengthMin { entries.removeFirst(Self.lengthMin) }
    entries.append((id, containers[id]))
    containers[id] = container
    position += 1
    for networks in Array(outsiders.keys) {
      outsiders[networks]?.remove(id)
      if let container, container.restricted(to: networks) == nil {
        outsiders[networks]?.insert(id)
      }
    }
  }

  mutating func unlisted(on networks: [String]) -> UnlistedContainers {
    if outsiders[networks] == nil {
      if outsiders.count >= Self.networkSetCountMax { outsiders = [:] }
      outsiders[networks] = Set(containers.filter { $1.restricted(to: networks) == nil }.keys)
    }
    let found: [ListedContainer] = outsiders[networks, default: []].compactMap { containers[$0] }
    return UnlistedContainers(found, outside: networks)
  }

  /// Returns nil if the journal does not reach back to `start`.
  func changes(since start: Int, on networks: [String]?) -> [String: ListedContainer?]? {
    guard (position - entries.count)...position ~= start else { return nil }
    var (seen, changes): (Set<String>, [String: ListedContainer?]) = ([], [:])
    for (id, before) in entries.suffix(position - start) where seen.insert(id).inserted {
      let now: ListedContainer? = Self.select(containers[id], on: networks)
      if now != Self.select(before, on: networks) { changes.updateValue(now, forKey: id) }
    }
    return changes
  }

  /// `known` is the version or the cursor of an earlier list.
  func list(on networks: [String]?, after known: String?) -> ContainerList {
    let prefix: String = "\(instance)/\(UInt(bitPattern: networks.hashValue))/"
    let isCursor: Bool = known?.hasSuffix("+") == true
    var found: [String: ListedContainer?]?
    if let known, known.hasPrefix(prefix),
      let start = Int(known.dropFirst(prefix.count).dropLast(isCursor ? 1 : 0))
    {
      found = changes(since: start, on: networks)
    }
    let isWhole: Bool = found.map { !isCursor && !$0.isEmpty } ?? true
    let whole: [ListedContainer]? =
      isWhole
      ? containers.keys.sorted().compactMap { Self.select(containers[$0], on: networks) } : nil
    var list = ContainerList(version: "\(prefix)\(position)", containers: whole)
    (list.cursor, list.changes) = (list.version + "+", isCursor ? found : nil)
    return list
  }

  private static func select(
    _ container: ListedContainer?, on networks: [String]?
  ) -> ListedContainer? {
    guard let networks else { return container }
    return container?.restricted(to: networks)
  }
}
