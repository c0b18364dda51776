// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerRuntimeAPI

/// The filters of `GET /containers/json`.
struct ContainerFilter: Equatable, Sendable {
  /// `PORT[-PORT][/PROTOCOL]`.
  private struct Ports: Equatable, Sendable {
    let numbers: ClosedRange<UInt16>
    let transport: String

    init(_ text: String) throws(DockerRefusal) {
      let range: Substring = text.prefix { $0 != "/" }
      let ends: [Substring] = range.split(
        separator: "-", maxSplits: 1, omittingEmptySubsequences: false)
      guard let first = UInt16(ends[0]), let last = UInt16(ends[ends.count - 1]), first <= last
      else { throw DockerRefusal(400, "invalid filter expose; give ports like 80 or 50-59/udp") }
      let given: Substring = text[range.endIndex...].dropFirst()
      numbers = first...last
      transport = given.isEmpty ? "tcp" : String(given)
    }

    func contains(_ port: ListedContainer.Port) -> Bool {
      numbers.contains(port.number) && transport == port.transport
    }
  }

  /// Docker ignores `isolation` on Linux.
  private static let keys: [String] = [
    "ancestor", "before", "exited", "expose", "health", "id", "is-task", "isolation", "label",
    "name", "network", "since", "status",
  ]
  private static let states: [String] = [
    "created", "running", "paused", "restarting", "removing", "exited", "dead",
  ]

  private let filters: DockerFilters
  private let isTask: Bool?
  private var exposed: [Ports] = []

  init(_ filters: DockerFilters) throws(DockerRefusal) {
    for key in ["publish", "volume"] where !filters[key].isEmpty {
      throw DockerRefusal(
        400, "this socket of Weft lists no published ports or mounts; remove the filter \(key)")
    }
    try filters.check(keys: Self.keys)
    try filters.check("status", among: Self.states)
    try filters.check("health", among: ["starting", "healthy", "unhealthy", "none"])
    guard filters["exited"].allSatisfy({ Int($0) != nil }) else {
      throw DockerRefusal(400, "invalid filter exited; give a number")
    }
    self.filters = filters
    isTask = try filters.flag("is-task")
    for text in filters["expose"] { exposed.append(try Ports(text)) }
  }

  /// Returns the matching containers, newest first.
  func select(from catalog: DockerCatalog) throws(DockerRefusal) -> [ListedContainer] {
    let all: [ListedContainer] = catalog.newestFirst
    // Docker looks for the containers of `before` and `since` only among these candidates.
    let hasIDs: Bool = !filters["id"].isEmpty
    var found: [ListedContainer] = try hasIDs ? matchingIDs(in: all) : matchingNames(in: all)
    if let word: String = filters["before"].first {
      let id: String = try catalog.container(String(word.trimmingPrefix("/"))).id
      found = Array(found.drop { $0.id != id }.dropFirst())
    }
    if let word: String = filters["since"].first {
      let id: String = try catalog.container(String(word.trimmingPrefix("/"))).id
      found = Array(found.prefix { $0.id != id })
    }
    if hasIDs { found = try matchingNames(in: found) }
    if !filters["ancestor"].isEmpty {
      let images: Set<String> = ancestors(in: all)
      found.removeAll { !images.contains($0.imageID ?? $0.image) }
    }
    guard filters.accepts("status", "running"), filters["exited"].isEmpty else { return [] }
    return found.filter(accepts)
  }

  /// A prefix of several IDs matches none.
  private func matchingIDs(in all: [ListedContainer]) -> [ListedContainer] {
    let known: [String] = all.map(\.id)
    var wanted: Set<String> = []
    for prefix in filters["id"] where !prefix.isEmpty {
      let ids: [String] = known.filter { $0.hasPrefix(prefix) }
      if ids.count == 1 { wanted.formUnion(ids) }
    }
    return all.filter { wanted.contains($0.id) }
  }

  private func matchingNames(in all: [ListedContainer]) throws(DockerRefusal) -> [ListedContainer] {
    var names = try PatternMatcher(filters["name"])
    var found: [ListedContainer] = []
    for container in all {
      var isMatch: Bool = try names.matches(container.name)
      if !isMatch { isMatch = try names.matches("/\(container.name)") }
      if isMatch { found.append(container) }
    }
    return found
  }

  /// Returns the IDs of the images in `ancestor`, or their names where a host sends no ID.
  private func ancestors(in all: [ListedContainer]) -> Set<String> {
    let names = Set<ImageReference>(filters["ancestor"].map { ImageReference($0) })
    let prefixes: [String] = filters["ancestor"].map { "sha256:\($0.trimmingPrefix("sha256:"))" }
      .filter { $0 != "sha256:" }
    let named: [ListedContainer] = all.filter { names.contains(ImageReference($0.image)) }
    let ids = Set<String>(all.compactMap(\.imageID))
    return ids.filter { id in prefixes.contains { id.hasPrefix($0) } }
      .union(named.map { $0.imageID ?? $0.image })
  }

  private func accepts(_ container: ListedContainer) -> Bool {
    guard filters.accepts(labels: container.labels),
      filters.accepts("health", container.health?.rawValue ?? "none"),
      isTask == nil || isTask == (container.labels["com.docker.swarm.task.id"] != nil),
      exposed.isEmpty || exposed.contains(where: { container.ports.contains(where: $0.contains) })
    else { return false }
    guard !filters["network"].isEmpty else { return true }
    return container.endpoints.contains { endpoint in
      let id: String = endpoint.networkID
      return filters.accepts("network") { $0 == endpoint.network || id.hasPrefix($0) }
    }
  }
}
