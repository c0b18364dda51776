// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Dataplane

struct ShareControllerTests {
  @Test func signalsBeginWithCongestionAndLastWhileTheBacklogStays() {
    var controller = ShareController()
    var milliseconds: UInt64 = 0
    func signals(in duration: Int, wait: UInt64, isCongested: Bool = false) -> Int {
      (0..<duration).count { _ in
        milliseconds += 1
        let sample = QueueSample(wait: wait * 1_000_000, length: wait * 400_000)
        controller.record(sample, isCongested: isCongested, at: milliseconds * 1_000_000)
        return controller.takeSignal(frameCount: 32)
      }
    }
    #expect(signals(in: 4000, wait: 3) == 0)
    #expect(signals(in: 8, wait: 9, isCongested: true) == 1)
    #expect(signals(in: 4000, wait: 3) == 500)
    #expect(signals(in: 1000, wait: 1) == 0)
    #expect(signals(in: 4000, wait: 3) == 0)
    #expect(signals(in: 8, wait: 9, isCongested: true) == 1)
    milliseconds += 1000
    #expect(signals(in: 80, wait: 50) == 0)
  }

  /// The first sender has 128 packets in each round, and the second has one flow.
  @Test(arguments: [(32, 32, true), (32, 128, false), (32, 1, false), (1, 32, false)])
  func onlyManyStreamsBesideASlowerStreamDominate(flows: Int, otherPackets: Int, expected: Bool) {
    var heavy = HeavyFlows()
    for index in (0..<10).flatMap({ _ in 0..<128 + otherPackets }) {
      let (sender, flow): (UInt64, Int) = index < 128 ? (4, index % flows) : (5, 0)
      _ = heavy.add(
        QueuedPacket(sender: sender, flow: UInt16(flow), length: 1400, frameCount: 1), to: 0)
    }
    let isDominated = heavy.isDominated(0)
    #expect(isDominated == expected)
  }
}
