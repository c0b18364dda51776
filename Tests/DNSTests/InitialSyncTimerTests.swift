// SPDX-License-Identifier: Apache-2.0

import DNS
import Testing

@Suite struct InitialSyncTimerTests {
  @Test func hostAloneHasNothingToWaitFor() {
    #expect(InitialSyncTimer(at: .seconds(3), hasNeighbours: false).isOver(at: .seconds(3)))
  }

  @Test func exchangeIsOverOnceNeighboursAreQuiet() {
    var exchange = InitialSyncTimer(at: .seconds(3), hasNeighbours: true)
    #expect(!exchange.isOver(at: .milliseconds(7999)) && exchange.deadline == .seconds(8))
    exchange.handle(at: .seconds(4))
    exchange.handle(at: .milliseconds(4300))
    #expect(!exchange.isOver(at: .milliseconds(4700)))
    #expect(exchange.isOver(at: .milliseconds(4800)))
    exchange.handle(at: .seconds(5))
    #expect(exchange.isOver(at: .seconds(5)))
  }

  @Test func exchangeEndsThoughNeighboursKeepTalking() {
    var exchange = InitialSyncTimer(at: .zero, hasNeighbours: true)
    for tenth in 0..<60 { exchange.handle(at: .milliseconds(100 * tenth)) }
    #expect(exchange.isOver(at: .seconds(5)))
  }
}
