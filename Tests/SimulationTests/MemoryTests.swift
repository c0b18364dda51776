// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
@testable import Mesh
import TestSupport
import Testing

/// Per-peer memory use in a full mesh of 300.
@Suite struct MemoryTests {
  private static let peerCount = 300
  private static let machineCount = 2

  @Test func pictureOfThreeHundredPeersIsBounded() throws {
    let update = TopologyUpdate(peers: (1...Self.peerCount).map(Self.describe))
    let before = Self.residentLength
    var machines: [MeshStateMachine] = []
    for number in 1...Self.machineCount {
      // Decode per peer so that no storage is shared.
      let decoded = try TopologyUpdate(gob: update.gob)
      var machine = Self.machine(number)
      _ = machine.gossip.topology.merge(decoded, random: &machine.context.random)
      machine.gossip.calculateRoutes(machine.context)
      machine.renewForwarding()
      machines.append(machine)
    }
    let length = (Self.residentLength - before) / Self.machineCount
    let connections = machines.map(\.gossip.topology.connectionCount)
    let most = Self.peerCount * (Self.peerCount - 1)
    #expect(connections.allSatisfy { $0 <= most })
    #expect(machines.allSatisfy { $0.gossip.topology.peers.count == Self.peerCount })
    print("figure: a picture of \(Self.peerCount) peers takes \(length / 1024) KiB")
  }

  private static func machine(_ number: Int) -> MeshStateMachine {
    let options = MeshStateMachine.Options(
      name: World.name(number), uid: UInt64(number), nickname: "host")
    return MeshStateMachine(options, random: SeededGenerator(seed: testSeed(UInt64(number))))
  }

  private static func describe(_ number: Int) -> PeerDescription {
    let connections = (1...peerCount).filter { $0 != number }.map { other in
      PeerDescription.Connection(
        peer: World.name(other), address: World.address(other).description,
        isOutbound: number < other, isEstablished: true)
    }
    return PeerDescription(
      name: World.name(number), nickname: "host\(number)", uid: UInt64(number), version: 600,
      shortID: ShortID(number), connections: connections)
  }

  static var residentLength: Int {
    let text = (try? String(contentsOfFile: "/proc/self/statm", encoding: .utf8)) ?? ""
    let pages = text.split(separator: " ").dropFirst().first.flatMap { Int($0) } ?? 0
    return pages * 4096
  }
}
