// SPDX-License-Identifier: Apache-2.0

import Components
import Inet
import TestSupport
import Testing

@testable import DNS
@testable import DNSComponents

/// The names that a host asks the others to keep for its containers.
@Suite struct StoppedNameTests {
  private var registry = NameRegistry(
    name: PeerName(bits: 1), random: SeededGenerator(seed: testSeed()))
  private var announcer = StoppedNameAnnouncer()
  private let app = "app.weave.local."

  private func container(_ name: String, at prefix: String) -> ContainerAddress {
    var container = ContainerAddress(id: name, name: name, prefix: read(prefix), recognition: .mark)
    container.hostnames = [app, "\(name).weave.local."]
    return container
  }

  private mutating func start(_ container: ContainerAddress) throws {
    for name in container.hostnames {
      try registry.add(name, container.prefix.address, for: container.id)
    }
    announcer.update(registry.takeUpdates(wallClock: 1).entries, &registry, wallClock: 1)
    announcer.record([container.prefix.address: container], &registry, wallClock: 1)
  }

  private mutating func stop(_ container: ContainerAddress) {
    registry.remove(container: container.id, wallClock: 1)
    announcer.update(registry.takeUpdates(wallClock: 1).entries, &registry, wallClock: 1)
  }

  private func holders(of name: String = "app") -> [String] {
    registry.namesToRetain(of: registry.name)
      .filter { $0.hostnames.contains("\(name).weave.local.") }.map(\.address.description)
  }

  @Test mutating func aNameIsKeptOnlyForItsLastHolderInEachSubnet() throws {
    let (blue, green) = (
      container("blue", at: "10.40.0.1/24"), container("green", at: "10.40.0.2/24")
    )
    let stranger = container("other", at: "10.41.0.1/24")
    for one in [blue, green, stranger] { try start(one) }
    for one in [blue, stranger] { stop(one) }
    #expect(holders() == ["10.41.0.1"] && holders(of: "blue") == ["10.40.0.1"])
    stop(green)
    #expect(holders() == ["10.40.0.2", "10.41.0.1"])
    try start(blue)
    #expect(holders() == ["10.41.0.1"])
    stop(blue)
    #expect(holders() == ["10.40.0.1", "10.41.0.1"])
    announcer.record([blue.prefix.address: nil], &registry, wallClock: 1)
    #expect(holders() == ["10.40.0.2", "10.41.0.1"])
  }

  @Test mutating func aShutdownKeepsAllReplicasOfAService() throws {
    var replicas = (1...3).map { container("web\($0)", at: "10.40.0.\($0)/24") }
    for index in replicas.indices { replicas[index].service = "web" }
    for one in replicas { try start(one) }
    for one in replicas { stop(one) }
    #expect(holders() == ["10.40.0.1", "10.40.0.2", "10.40.0.3"])
  }

  @Test func theNamesOfAStoppedContainerFollowItsRenaming() {
    let blue = container("blue", at: "10.40.0.1/24")
    #expect(
      blue.renamed(to: "Old", keeping: ["Old", "app"]).hostnames == [app, "old.weave.local."])
    #expect(blue.renamed(to: "old", keeping: ["old", "blue"]).hostnames == blue.hostnames)
  }
}
