// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Mesh

struct QueueDetectorTests {
  private func instant(_ second: Int) -> MeshInstant {
    MeshInstant(nanoseconds: 0).advanced(by: .seconds(second))
  }

  @Test func longerRouteWithJitterDoesNotStayFull() {
    var detector = QueueDetector()
    detector.record(.milliseconds(20), recentMin: .milliseconds(20), now: instant(0))
    let isFull = (1...700).map { second in
      detector.record(.milliseconds(170), recentMin: .milliseconds(150), now: instant(second))
      return detector.emptyRoundTrip != nil
    }
    #expect(isFull[100] && !isFull[699])
  }

  @Test(arguments: [0, 50] as [UInt64]) func fiftyFramesASecondAreALoadOnlyIfLong(long: UInt64) {
    var activity = PathActivity()
    var counts = PeerPacketCounts(sent: 50, received: 50)
    counts.sentLong = long
    _ = activity.record(counts, now: instant(1))
    #expect(activity.isLoaded == (long > 0))
  }
}
