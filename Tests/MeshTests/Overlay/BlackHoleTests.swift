// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Mesh

struct BlackHoleTests {
  private var search = PathMTUSearch(underlayMTU: 1500, overhead: 86)
  private var now = MeshInstant(nanoseconds: 0)
  private var probeCount = 0

  init() { deliver(search.begin(now: now)) { _ in true } }

  private mutating func deliver(_ length: Int?, _ passes: (Int) -> Bool) {
    guard let length else { return }
    probeCount += 1
    if passes(length + 86) { deliver(search.verified(length, now: now), passes) }
  }

  /// Sends frames for so long, and returns the lowest path MTU that was in use.
  private mutating func run(seconds: Int, passes: (Int) -> Bool) -> Int? {
    (0..<seconds * 100).map { tick in
      now = now.advanced(by: .milliseconds(10))
      if tick % 100 == 0 { search.recordTraffic(now: now) }
      if let length = search.advance(now: now) {
        for one in [length] + search.accompanyingLengths { deliver(one, passes) }
      }
      return search.mtu + 86
    }.min()
  }

  @Test(arguments: [(1492, 1400), (1400, 1400), (1350, 1280), (1280, 1280), (1200, 576)])
  mutating func trafficRevealsASilentLimitWithinSeconds(limit: Int, first: Int) {
    let lowest = [
      run(seconds: 1) { _ in true }, run(seconds: 3) { $0 <= limit },
      run(seconds: 30) { $0 <= limit },
    ]
    #expect(lowest == [1500, first, first])
    #expect(search.mtu + 86 == limit && !search.isRecovering)
  }

  @Test mutating func neitherAnOutageNorLossLowersTheMTU() {
    var count = 0
    let outage = run(seconds: 8) { _ in false }
    let loss = run(seconds: 60) { _ in
      count += 1
      return count % 5 > 1
    }
    #expect(outage == 1500 && loss == 1500)
  }

  @Test mutating func aSoundPathCostsOneProbeInTwoSeconds() {
    _ = run(seconds: 60) { _ in true }
    #expect(probeCount == 31)
  }
}
