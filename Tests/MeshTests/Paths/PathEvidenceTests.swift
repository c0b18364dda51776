// SPDX-License-Identifier: Apache-2.0

@testable import Mesh
import Testing

@Suite struct PathEvidenceTests {
  private static func time(_ seconds: Double) -> MeshInstant {
    MeshInstant(nanoseconds: UInt64(seconds * 1e9))
  }

  private let link = PathEvidence.Heartbeats(
    heardAt: time(0), expectedAt: time(2), timeoutAt: time(8), isAcknowledged: true)
  private let lost = PathEvidence.Pings(unansweredCount: 6, overdue: .seconds(1))

  @Test(
    arguments: [(3, .alive), (3.1, .late), (7.9, .late), (8, .expired)] as [(Double, PathState)])
  func aLinkAgesWithoutHeartbeats(seconds: Double, state: PathState) {
    var link = link
    link.observedAt = Self.time(seconds)
    #expect(PathEvidence(heartbeats: link).state == state)
  }

  @Test func aLinkMustWorkInBothDirections() {
    var (unheard, unacknowledged) = (link, link)
    (unheard.heardAt, unacknowledged.isAcknowledged) = (nil, false)
    #expect(
      [unheard, unacknowledged].allSatisfy { PathEvidence(heartbeats: $0).state == .unproven })
  }

  @Test func aPathFailsOnlyAfterEnoughPingsAndEnoughTime() {
    let cases: [PathEvidence.Pings] = [
      .init(unansweredCount: 2, overdue: .seconds(9)),
      .init(unansweredCount: 5, overdue: .seconds(9)),
      .init(unansweredCount: 30, overdue: .milliseconds(900)), .init(needsAnswer: true), lost,
    ]
    #expect(
      cases.map { PathEvidence(pings: $0).state } == [.alive, .suspect, .suspect, .unproven, .down])
  }

  /// A session decides about TCP without the pings, and must agree with the table of paths.
  @Test(arguments: 0...3)
  func onlyFailedRequestsTakeASessionsRouteDown(count: Int) {
    var link = link
    link.failedRequestCount = count
    #expect(PathEvidence(heartbeats: link).state == (count < 2 ? .alive : .down))
    #expect(PathEvidence(heartbeats: link, pings: lost).state == (count < 2 ? .failing : .down))
  }
}
