// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import Mesh
import TestSupport
import Testing

/// Checks routes in random topologies against a reference implementation and simulated floods.
struct RoutesRandomTests {
  /// Topologies in each of the ten test cases.
  private static let countOfAPart =
    ProcessInfo.processInfo.environment["WEFT_SOAK"] == "1" ? 10_000 : 100

  /// Returns a small topology, which covers the edge cases, or 1 % of the time a larger one.
  private static func randomPicture(_ random: inout SeededGenerator) -> TestTopology {
    let isLarge = random.number(below: 100) == 0
    let count = isLarge ? 13 + random.number(below: 48) : 1 + random.number(below: 12)
    return TestTopology.random(count: count, &random)
  }

  @Test(arguments: 0..<10) func everyWayIsThatOfTheTextbook(part: Int) throws {
    for number in 0..<Self.countOfAPart {
      var random = SeededGenerator(seed: testSeed(UInt64(part * Self.countOfAPart + number)))
      let picture = Self.randomPicture(&random)
      let problem = try firstDifference(picture)
      #expect(problem == nil, "\(random)")
      if problem != nil { return }
    }
  }

  /// Describes the first mismatch between `Routes` and `TextbookRoutes`, or returns nil.
  private func firstDifference(_ picture: TestTopology) throws -> String? {
    for edges in [Routes.EdgeFilter.all, .established] {
      let textbook = TextbookRoutes(picture.peers, edges: edges)
      let widenings = picture.peers.mapValues { textbook.widen(from: $0.name) }
      for own in picture.peers.keys {
        let topology = picture.topology(of: own)
        var routes = Routes(topology, edges: edges)
        if routes.unicast != widenings[own]?.firstHops { return "unicast at \(own), \(edges)" }
        for source in topology.peers.keys {
          let (_, reached) = widenings[source] ?? textbook.widen(from: source)
          let expected = textbook.broadcast(at: own, reached).sorted()
          if routes.broadcast(from: source) != expected {
            return "broadcast of \(source) at \(own), \(edges)"
          }
        }
      }
    }
    return nil
  }

  @Test(arguments: testSeeds()) func floodReachesEverybodyOnce(seed: UInt64) throws {
    var random = SeededGenerator(seed: seed)
    for _ in 0..<10 {
      var picture = TestTopology((1...UInt64(2 + random.number(below: 30))).map(peer))
      let names = picture.peers.keys.sorted()
      for _ in 0..<random.number(below: 3 * names.count) {
        let (one, other) = (random.number(below: names.count), random.number(below: names.count))
        if one != other { picture.connect(names[one], names[other]) }
      }
      var routes: [PeerName: Routes] = [:]
      for name in names {
        routes[name] = Routes(picture.topology(of: name), edges: .established)
      }
      for source in names {
        let connected = Set(routes[source]?.unicast.keys.map { $0 } ?? [])
        let received = flood(from: source, &routes, limit: 2 * names.count)
        #expect(Set(received) == connected, "\(random)")
        #expect(received.count == connected.count, "\(random)")
      }
    }
  }

  /// Simulates a flood and returns each receiver once per copy. Stops after `limit` copies.
  private func flood(
    from source: PeerName, _ routes: inout [PeerName: Routes], limit: Int
  ) -> [PeerName] {
    var received: [PeerName] = []
    var senders = [source]
    while let sender = senders.popLast(), received.count <= limit {
      let next = routes[sender]?.broadcast(from: source) ?? []
      received += next
      senders += next
    }
    return received
  }
}
