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

  var listForSuccessor: InheritedList {
    InheritedList(
      entries: entries.values.map {
        .init(container: $0.container, host: $0.rank.host, isLocal: $0.rank.0 == 0)
      })
  }

  var newestFirst: [ListedContainer] {
    let keys: [(Double, String)] = entries.map { (-$0.value.container.creationTime, $0.key) }
    return keys.sorted { $0 < $1 }.compactMap { entries[$0.1]?.container }
  }

  /// The response of `GET /info`.
  func info(version: String) -> JSONValue {
    let count: JSONValue = .integer(Int128(entries.count))
    let swarm: JSONValue = .object([
      "LocalNodeState": .text("inactive"), "ControlAvailable": .flag(false), "NodeID": .text(""),
      "NodeAddr": .text(""), "Error": .text(""),
    ])
    return .object([
      "ID": .text("weft"), "Name": .text("weft"), "ServerVersion": .text(version),
      "OSType": .text("linux"), "Swarm": swarm, "Containers": count, "ContainersRunning": count,
      "ContainersPaused": .integer(0), "ContainersStopped": .integer(0),
    ])
  }

  /// Returns a JSON array.
  func containers(
    matching filter: ContainerFilter, limit: Int, at time: Double
  ) throws(DockerRefusal) -> Data {
    var json = Data("[".utf8)
    for container in try filter.select(from: self).prefix(limit) {
      guard let summary: Data = entries[container.id]?.summary else { continue }
      if json.count > 1 { json.append(UInt8(ascii: ",")) }
      json.append(summary.dropLast())
      json.append(Data(",\"Status\":\"\(container.dockerStatus(at: time))\"}".utf8))
    }
    json.append(UInt8(ascii: "]"))
    return json
  }

  /// Hosts may have containers of the same name, of which this host's comes first.
  func container(_ word: String) throws(DockerRefusal) -> ListedContainer {
    if let entry = entries[word] { return entry.container }
    let named: Entry? = entries.values.filter { $0.container.name == word }.min {
      $0.rank < $1.rank
    }
    let ids: [String] =
      named.map { [$0.container.id] } ?? entries.keys.filter { $0.hasPrefix(word) }
    guard ids.count < 2 else { throw DockerRefusal(400, "several IDs begin with \(word)") }
    guard let entry = ids.first.flatMap({ entries[$0] }) else {
      throw DockerRefusal(404, "No such container: \(word)")
    }
    return entry.container
  }

  func networks(matching filter: NetworkFilter) throws(DockerRefusal) -> JSONValue {
    let matching: [ListedContainer.Endpoint] = try filter.select(from: networks)
    return .list(matching.map(\.dockerNetwork))
  }

  func network(_ word: String) throws(DockerRefusal) -> JSONValue {
    let all: [ListedContainer.Endpoint] = networks
    let named: ListedContainer.Endpoint? = all.first { $0.network == word }
    guard let found = named ?? all.first(where: { $0.networkID.hasPrefix(word) }) else {
      throw DockerRefusal(404, "network \(word) not found")
    }
    var members: [String: JSONValue] = [:]
    for (id, entry) in entries {
      members[id] = entry.container.endpoints.first { $0.network == found.network }?
        .dockerMember(called: entry.container.name)
    }
    var network: JSONValue = found.dockerNetwork
    network["Containers"] = .object(members)
    return network
  }

  /// One endpoint of each network that has a listed container.
  private var networks: [ListedContainer.Endpoint] {
    var seen: Set<String> = []
    return entries.values.sorted { $0.rank < $1.rank }.flatMap(\.container.endpoints)
      .filter { seen.insert($0.network).inserted }
  }
}
