// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerRuntimeAPI
import FoundationEssentials
import Inet

/// The listed containers, and the responses that describe them and their networks.
struct DockerCatalog {
  private struct Entry {
    let container: ListedContainer
    /// The container's element of the list, encoded once.
    let summary: Data
  }

  /// Names the host of each container.
  private static let hostLabel: String = "weft.host"

  private var entries: [String: Entry] = [:]
  /// The IDs, this host's first.
  private var order: [String] = []

  /// Replaces the list, and returns the events that announce the differences.
  mutating func replace(
    by hosts: [(host: String, containers: [ListedContainer])], at time: Double
  ) -> [DockerEvent] {
    var (new, ids, events): ([String: Entry], [String], [DockerEvent]) = ([:], [], [])
    for (host, containers) in hosts {
      for var container in containers where new[container.id] == nil {
        container.labels[Self.hostLabel] = host
        let old: Entry? = entries[container.id]
        ids.append(container.id)
        guard old?.container != container else {
          new[container.id] = old
          continue
        }
        new[container.id] = Entry(container: container, summary: container.dockerSummary.encoded)
        // Proxies reload only for starts, exits and health, so any other change is a start.
        let health = old?.container.health == container.health ? nil : container.health
        let action: String = old == nil ? "start" : health.map { "health_status: \($0)" } ?? "start"
        events.append(DockerEvent(action: action, container: container, time: time))
      }
    }
    for id in order where new[id] == nil {
      guard let container = entries[id]?.container else { continue }
      events += ["die", "stop"].map { DockerEvent(action: $0, container: container, time: time) }
    }
    (entries, order) = (new, ids)
    return events
  }

  /// Returns a JSON array, with the newest container first.
  func containers(matching filters: DockerFilters, limit: Int) -> Data {
    let matching: [Entry] = order.compactMap { entries[$0] }.filter { entry in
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
    for entry in matching.sorted(by: { $0.container.created > $1.container.created }).prefix(limit)
    {
      if json.count > 1 { json.append(UInt8(ascii: ",")) }
      json.append(entry.summary)
    }
    json.append(UInt8(ascii: "]"))
    return json
  }

  /// Hosts may have containers of the same name, of which this host's comes first.
  func container(_ word: String) throws(DockerRefusal) -> JSONValue {
    if let entry = entries[word] { return entry.container.dockerDetails }
    let named: [String] = order.filter { entries[$0]?.container.name == word }
    let ids: [String] = named.isEmpty ? order.filter { $0.hasPrefix(word) } : [named[0]]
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
    return order.flatMap { entries[$0]?.container.endpoints ?? [] }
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
