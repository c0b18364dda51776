// SPDX-License-Identifier: Apache-2.0

import ContainerRuntimeAPI

/// The filters of `GET /networks`.
struct NetworkFilter: Equatable, Sendable {
  private let filters: DockerFilters
  private let wantsUnused: Bool

  init(_ filters: DockerFilters) throws(DockerRefusal) {
    try filters.check(keys: ["dangling", "driver", "id", "label", "name", "scope", "type"])
    try filters.check("type", among: ["builtin", "custom"])
    self.filters = filters
    wantsUnused = try filters.flag("dangling") == true
  }

  /// Each endpoint stands for its network.
  func select(
    from all: [ListedContainer.Endpoint]
  ) throws(DockerRefusal) -> [ListedContainer.Endpoint] {
    guard !wantsUnused, filters.accepts("scope", "local"), filters.accepts(labels: [:]) else {
      return []
    }
    var names = try PatternMatcher(filters["name"])
    var ids = try PatternMatcher(filters["id"])
    var found: [ListedContainer.Endpoint] = []
    for endpoint in all where filters.accepts("driver", endpoint.driverName) {
      let isBuiltIn: Bool = ["bridge", "host", "none"].contains(endpoint.network)
      guard filters.accepts("type", isBuiltIn ? "builtin" : "custom"),
        try names.matches(endpoint.network), try ids.matches(endpoint.networkID)
      else { continue }
      found.append(endpoint)
    }
    return found
  }
}
