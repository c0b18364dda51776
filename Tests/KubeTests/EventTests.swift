// SPDX-License-Identifier: Apache-2.0

import APICore
import Foundation
import Testing

@testable import weft_kube

@Suite final class EventTests {
  private let start = ContinuousClock.now
  private var schedule = EventSchedule()
  private let down = PodEvent(Problem(.underlayDown, "set eth0 up"))

  /// Runs a round every 5 s, and returns the Events with their times.
  private func run(
    _ seconds: Range<Int>, isComplete: Bool = true, _ warnings: (Int) -> [PodEvent]
  ) throws -> [String] {
    var posted: [String] = []
    for second in stride(from: seconds.lowerBound, to: seconds.upperBound, by: 5) {
      let now = start + .seconds(second)
      try schedule.advance(to: warnings(second), isComplete: isComplete, at: now) {
        posted.append("\(second) \($0.reason)")
      }
    }
    return posted
  }

  @Test func aLastingProblemStaysVisibleAndItsEndIsPosted() throws {
    let posted = try run(0..<9000) { $0 < 4000 ? [down, down] : [] }
    #expect(
      posted == ["5 UnderlayDown", "1805 UnderlayDown", "3605 UnderlayDown", "4000 Resolved"])
  }

  @Test func aPassingProblemIsNotPosted() throws {
    #expect(try run(0..<600) { $0 % 60 == 0 ? [down] : [] }.isEmpty)
  }

  @Test func aSilentDaemonResolvesNothing() throws {
    #expect(try run(0..<10) { _ in [down] }.count == 1)
    #expect(try run(10..<60, isComplete: false) { _ in [] }.isEmpty)
    #expect(try run(60..<120) { _ in [down] }.isEmpty)
  }

  @Test func aProblemThatReturnsIsPostedAgain() throws {
    let posted = try run(0..<200) { 50..<100 ~= $0 ? [] : [down] }
    #expect(posted == ["5 UnderlayDown", "50 Resolved", "100 UnderlayDown"])
  }

  @Test func changingMessagesAndFlappingCausesCostFewEvents() throws {
    let posted = try run(0..<7200) { second in
      [PodEvent(Problem(.clockSkew, "by \(second) s"))] + (second % 20 < 10 ? [down] : [])
    }
    for reason in ["ClockSkew", "UnderlayDown"] {
      #expect(5...15 ~= posted.count { $0.hasSuffix(reason) }, "\(posted)")
    }
  }

  @Test func eachProblemOfOneCodeIsPostedInTheEnd() throws {
    let all = (1...12).map { PodEvent(Problem(.portStalled, "port \($0)")) }
    #expect(try run(0..<10) { _ in all }.count == EventSchedule.batchMax)
    #expect(try run(10..<600) { _ in all }.count == all.count - EventSchedule.batchMax)
  }

  @Test func aRefusedEventIsPostedLater() throws {
    _ = try run(0..<5) { _ in [down] }
    #expect(throws: KubeError.self) {
      try self.schedule.advance(to: [self.down], isComplete: true, at: self.start + .seconds(5)) {
        (_) throws(KubeError) in throw KubeError("refused")
      }
    }
    #expect(try run(10..<60) { _ in [down] } == ["10 UnderlayDown"])
  }

  @Test func anEventNamesItsPodAndKeepsTheRemedy() throws {
    final class Created: HTTPTransfer {
      func next(waiting: Bool) -> ResponseChunk { .init(status: 201, bytes: [], isLast: true) }
    }
    var requests: [KubernetesClient.Request] = []
    let server = KubernetesClient { request in
      requests.append(request)
      return Created()
    }
    let settings = Settings([
      "WEFT_NODE_NAME": "a", "WEFT_NAMESPACE": "net", "WEFT_POD_NAME": "weft-x",
      "WEFT_POD_UID": "7",
    ])
    let message = String(repeating: "\"long\" ", count: 999) + "; do this"
    try #require(EventPoster(server, settings)).post(PodEvent(Problem(.storeFailed, message)))
    #expect(requests.map(\.path) == ["/api/v1/namespaces/net/events"])
    let event = try JSONCoding.decode(JSONValue.self, from: Data((requests[0].post ?? "").utf8))
    #expect(event["involvedObject"]["uid"].string == "7")
    #expect(event["type"].string == "Warning")
    #expect(event["message"].string?.count == 1000)
    #expect(event["message"].string?.hasSuffix("do this (store_failed)") == true)
    #expect(EventPoster(server, Settings(["WEFT_NODE_NAME": "a"])) == nil)
  }
}
