// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import Testing

@Suite struct PathProberTests {
  /// A relay and its neighbour both watch their idle path while another path is in doubt.
  @Test(arguments: [30, 1000]) func twoEndsThatWatchAnIdlePathKeepTheirPace(pause: Int) throws {
    let address = try #require(UnderlaySocketAddress("203.0.113.7:6783"))
    var ends = [1, 2].map { PathProber(peer: MachineNetwork.name($0)) }
    for end in ends.indices {
      ends[end].setSessionRoute(PathRoute(remote: address))
      ends[end].usedRoute = PathRoute(remote: address)
    }
    var pingCount = 0
    for millisecond in 0..<9000 {
      let now = MeshInstant(nanoseconds: UInt64(1000 + millisecond) * 1_000_000)
      let end = millisecond % 2
      ends[end].advance(
        PingPauses(used: .milliseconds(pause)), patience: .seconds(6), underlayMTU: 1500,
        overlayMTU: 1414, now: now)
      for probe in ends[end].takeOutput().compactMap({ PathProbe(bits: $0.connectionUID ?? 0) }) {
        if probe.kind == .ping { pingCount += 1 }
        _ = ends[1 - end].receive(probe, from: address, now: now)
      }
    }
    #expect((9000 / pause...2 * 9000 / pause + 2).contains(pingCount))
    #expect(ends.allSatisfy { $0.paths[0].monitor.quality?.loss == 0 })
  }
}
