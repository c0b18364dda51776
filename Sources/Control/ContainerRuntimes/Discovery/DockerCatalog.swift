// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerRuntimeAPI
import FoundationEssentials
import Inet

/// A container as the socket lists it, with a label that names its host.
struct HostedContainer: Sendable {
  private(set) var container: ListedContainer
  /// Among namesakes the lowest rank wins, which is that of the socket's own host.
  let rank: (Int, host: String, id: String)

  init(_ container: ListedContainer, on host: String, isLocal: Bool = false) {
    (self.container, rank) = (container, (isLocal ? 0 : 1, host, container.id))
    self.container.labels["weft.host"] = host
  }
}

/// The listed containers, and the responses that describe them and their networks.
struct DockerCatalog {
  private struct Entry {
    let container: ListedContainer
    let rank: (Int, host: String, id: String)
    /// The container's element of the list, encoded once.
    let summary: Data
  }

  private var entries: [String: Entry] = [:]

  /// Returns the events that announce the differences.
  mutating func apply(_ changes: [String: HostedContainer?], at time: Double) -> [DockerEvent] {
    var events: [DockerEvent] = []
    for (id, new) in changes.sorted(by: { $0.key < $1.key }) {
      let old: ListedContainer? = entries[id]?.container
      guard old != new?.container, let container = new?.container ?? old else { continue }
      entries[id] = new.map {
        Entry(container: container, rank: $0.rank, summary: container.dockerSummary.encoded)
      }
      // Proxies reload only for starts, exits and health, so any other change is a start.
      var actions: [String] = new == nil ? ["die", "stop"] : ["start"]
      if let old, let health = container.health, health != old.health {
        actions = ["health_status: \(health)"]
      }
      events += actions.map { DockerEvent(action: $0, container: container, time: time) }
    }
    return events
  }

  /// Returns a JSON array, with the newest container first.
  func containers(matching filters: DockerFilters, limit: Int) -> Data {
    let matching: [Entry] = entries.values.filter { entry in
      let container: ListedContainer = entry.container
      return filters.accepts("status", "running") && filters.accepts(labels: container.labels)
        && filters.accepts(name: container.name)
        && filters.accepts("id", where: container.id.hasPrefix)
        && filters.accepts("health", container.health?.rawValue ?? "none")
        && filters.accepts("network") { word in
          container.endpoints.contains { $0.network == word || $0.networkID == word }
        }
    }
    var json = Data("[".utf8)
    for entry in matching.sorted(by: {
      ($1.container.created, $0.rank.id) < ($0.container.created, $1.rank.id)
    }).prefix(limit) {
      if json.count > 1 { json.append(UInt8(ascii: ",")) }
      json.append(entry.summary)
    }
    json.append(UInt8(ascii: "]"))
    return json
  }

  /// Hosts may have containers of the same name, of which this host's comes first.
  func container(_ word: String) throws(DockerRefusal) -> JSONValue {
    if let entry = entries[word] { return entry.container.dockerDetails }
    let named: Entry? = entries.values.filter { $0.container.name == word }.min {
      $0.rank < $1.rank
    }
    let ids: [String] =
      named.map { [$0.container.id] } ?? entries.keys.filter { $0.hasPrefix(word) }
    guard ids.count < 2 else { throw DockerRefusal(400, "several IDs begin with \(word)") }
    guard let entry = ids.first.flatMap({ entries[$0] }) else {
      throw DockerRefusal(404, "No such container: \(word)")
    }
    return entry.container.dockerDetails
  }

  func networks(matching filters: DockerFilters) -> JSONValue {
    let matching: [ListedContainer.Endpoint] = networks.filter {
      filters.accepts(name: $0.network) && filters.accepts("id", where: $0.networkID.hasPrefix)
        && filters.accepts("driver", $0.driver) && filters.accepts("scope", "local")
    }
    return .list(matching.map(\.dockerNetwork))
  }

  func network(_ word: String) throws(DockerRefusal) -> JSONValue {
    let all: [ListedContainer.Endpoint] = networks
    let named: ListedContainer.Endpoint? = all.first { $0.network == word }
    guard let found = named ?? all.first(where: { $0.networkID.hasPrefix(word) }) else {
      throw DockerRefusal(404, "network \(word) not found")
    }
    return found.dockerNetwork
  }

  /// One endpoint of each network that has a listed container.
  private var networks: [ListedContainer.Endpoint] {
    var seen: Set<String> = []
    return entries.values.sorted { $0.rank < $1.rank }.flatMap(\.container.endpoints)
      .filter { seen.insert($0.network).inserted }
  }
}

/// A container event of Docker's event stream.
struct DockerEvent: Sendable {
  let action: String
  let container: ListedContainer
  /// In seconds since the Unix epoch.
  let time: Double

  func matches(_ filters: DockerFilters) -> Bool {
    filters.accepts("type", "container") && filters.accepts("scope", "local")
      && filters.accepts("event") { $0 == action || action.hasPrefix("\($0):") }
      && filters.accepts("container") { $0 == container.name || container.id.hasPrefix($0) }
      && filters.accepts(labels: container.labels)
  }

  /// `status`, `id` and `from` are for clients of API versions before 1.22.
  var json: JSONValue {
    let attributes: [String: String] = container.labels.merging(
      ["name": container.name, "image": container.image], uniquingKeysWith: { $1 })
    let actor: JSONValue = .object([
      "ID": .text(container.id), "Attributes": .object(attributes.mapValues(JSONValue.text)),
    ])
    return .object([
      "Type": .text("container"), "Action": .text(action), "Actor": actor, "scope": .text("local"),
      "time": .integer(Int128(time)), "timeNano": .integer(Int128(time * 1e9)),
      "status": .text(action), "id": .text(container.id), "from": .text(container.image),
    ])
  }
}
