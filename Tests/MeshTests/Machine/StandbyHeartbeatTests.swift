// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@testable import Mesh

/// Six hosts have enough neighbours to slow the heartbeats of the overlay that carries no frames.
struct StandbyHeartbeatTests {
  private let numbers: [UInt8] = [1, 2, 3, 4, 5, 6]

  private func makeMesh(password: String?) -> MachineNetwork {
    var network = MachineNetwork(seed: testSeed())
    for number in numbers {
      network.add(number, password: password)
      if number > 1 { network.connect(number, to: 1) }
    }
    network.run(for: .seconds(100))
    return network
  }

  @Test(arguments: [nil, "a password"])
  func theStandbyOverlayIsProbedRarely(password: String?) {
    var network = makeMesh(password: password)
    var counts: [OverlayKind: Int] = [:]
    network.dropsProbe = {
      counts[$0.overlay, default: 0] += 1
      return false
    }
    network.run(for: .seconds(300))
    let (few, many) = (counts.values.min() ?? 0, counts.values.max() ?? 0)
    #expect(network.isFullMesh(numbers) && counts.count == 2 && few * 3 < many, "\(counts)")
  }

  @Test(arguments: [nil, "a password"], OverlayKind.allCases)
  func noConnectionEndsWhenOneOverlayFails(password: String?, blocked: OverlayKind) {
    var network = makeMesh(password: password)
    network.blockedOverlays = [blocked]
    let hasSplit = network.run(atMost: .seconds(200)) { !$0.isFullMesh(numbers) }
    #expect(!hasSplit)
  }

  @Test(arguments: [nil, "a password"])
  func aSilentHostIsNoticedAsSoonAsWithFewNeighbours(password: String?) {
    var network = makeMesh(password: password)
    network.stop(6, isSilent: true)
    let isNoticed = network.run(atMost: .seconds(10)) { $0.established(1).count == 4 }
    #expect(isNoticed)
  }
}
