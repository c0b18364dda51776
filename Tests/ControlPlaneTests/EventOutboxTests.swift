// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Components

@Suite struct EventOutboxTests {
  @Test func aLastMessageFollowsTheConsequencesOfOthersAndPrecedesTheSnapshot() {
    var outbox = EventOutbox()
    outbox.sendOncePublished(.event(.due))
    outbox.sendLast(.event(.minute))
    outbox.send(.isolationDue)
    var delivered: [String] = []
    while let message = outbox.next() {
      switch message {
      case .isolationDue:
        delivered.append("cause")
        outbox.emit(.second)
      case .event(.second): delivered.append("consequence")
      case .event(.minute): delivered.append("last")
      default: delivered.append("other")
      }
    }
    #expect(delivered == ["cause", "consequence", "last"])
    let hasMore = outbox.published()
    #expect(hasMore)
  }
}
