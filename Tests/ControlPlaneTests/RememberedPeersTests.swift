// SPDX-License-Identifier: Apache-2.0

import Inet
import Testing

@testable import MeshComponents

@Suite struct RememberedPeersTests {
  private func peers(_ numbers: some Sequence<UInt64>) -> [PeerName: UnderlaySocketAddress] {
    numbers.reduce(into: [:]) {
      $0[PeerName(bits: $1)] = UnderlaySocketAddress("192.0.2.\($1):6783")
    }
  }

  /// Peer 1 is the target.
  private func run(_ memory: inout RememberedPeers, with numbers: [UInt64], seconds: Int = 3) {
    for _ in 0..<seconds {
      memory.track(peers(numbers), connectedTargets: Set(peers(numbers.filter { $0 == 1 }).keys))
    }
  }

  private func joined(
    _ numbers: [UInt64] = [1, 2, 3], targets: [String] = ["a"]
  ) -> RememberedPeers {
    var memory = RememberedPeers(SavedPeers(), targets: targets)
    run(&memory, with: numbers)
    return memory
  }

  @Test func formerPeersAreDialledUntilTheyOrATargetAnswer() {
    var memory = RememberedPeers(joined().saved, targets: ["a"])
    #expect(memory.peersToDial.isEmpty)
    run(&memory, with: [], seconds: 2 * RememberedPeers.absentSecondsMax)
    #expect(memory.peersToDial == peers([2, 3]))
    run(&memory, with: [2])
    #expect(memory.peersToDial == peers([3]))
    run(&memory, with: [1, 2])
    #expect(memory.peersToDial.isEmpty && memory.saved.addresses.count == 2)
    run(&memory, with: [1, 2], seconds: RememberedPeers.absentSecondsMax)
    #expect(Array(memory.saved.addresses.values) == ["192.0.2.2:6783"])
  }

  @Test(arguments: [[], ["b"]]) func otherTargetsDiscardThePeers(targets: [String]) {
    var memory = joined()
    #expect(RememberedPeers(memory.saved, targets: targets).saved == SavedPeers())
    memory.setTargets(targets)
    run(&memory, with: [2, 3])
    #expect(memory.saved == SavedPeers())
  }

  @Test func forgottenPeersAreNotRememberedAlthoughTheyStayConnected() {
    var memory = joined(targets: ["a", "b"])
    memory.setTargets(["b"])
    memory.forget { $0 == UnderlayAddress("192.0.2.2") }
    memory.track(peers(1...3), connectedTargets: [])
    #expect(Array(memory.saved.addresses.values) == ["192.0.2.3:6783"])
  }

  @Test func theRecordIsBoundedAndNeedsATarget() {
    #expect(joined(Array(1...99)).saved.addresses.count == RememberedPeers.countMax)
    #expect(joined(targets: []).saved == SavedPeers())
  }
}
