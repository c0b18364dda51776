// SPDX-License-Identifier: Apache-2.0

import ForwardingAPI
import StatusAPI
import Testing

@Suite struct TopScreenTests {
  @Test func busiestPortComesFirstWithItsRates() throws {
    var now = Samples.status
    let last = now.ports.count - 1
    now.ports[last].receivedFrames += 5000
    now.ports[last].receivedBytes += 1_000_000
    let lines = TopScreen(from: Samples.status, to: now, seconds: 2).lines([], [], height: 99)
    let title = try #require(lines.firstIndex { $0.hasPrefix("PORT") })
    let words = lines[title + 1].split(separator: " ").map(String.init)
    #expect(words == [now.ports[last].interface, "2.5k", "4.0M", "0", "0", "0"])
  }

  @Test func longTableGivesWayToTheOthers() {
    var now = Samples.status
    now.ports = Array(repeating: now.ports[0], count: 500)
    // As after a restart.
    now.ports[0].sentFrames = 0
    let lines = TopScreen(from: Samples.status, to: now, seconds: 1).lines([], [], height: 24)
    #expect(lines.count == 24)
    #expect(lines.contains { $0.hasSuffix(" more") } && lines.contains { $0.hasPrefix("DROPS") })
  }
}
