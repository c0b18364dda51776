// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Testing

@testable import pktbench

@Suite struct ClusterCommandTests {
  private func limit(_ sender: HostLoad..., receiver: HostLoad = HostLoad()) -> String {
    let limit = StreamLimit(
      sender: .init(host: "a", rounds: sender), receiver: .init(host: "b", rounds: [receiver]),
      streams: 8)
    return "\(limit.kind) \(limit.host ?? "-")"
  }

  @Test func aFullCardComesBeforeABusyWorker() {
    let full = HostLoad(card: "eth0", cardPercent: 97)
    #expect(limit(HostLoad(workerPercent: 95), receiver: full) == "card b")
    #expect(limit(HostLoad(card: "eth0", cardWaitMilliseconds: 6)) == "card a")
  }

  @Test func aCardThatExceedsItsSpeedIsNoLimit() {
    #expect(limit(HostLoad(workerPercent: 95, card: "eth0", cardPercent: 240)) == "worker a")
  }

  @Test func ofTwoBusyWorkersTheOneWithTheQueueIsTheLimit() {
    let slower = HostLoad(workerPercent: 60, workerWaitMilliseconds: 7, coresPercent: 100)
    #expect(limit(HostLoad(workerPercent: 90), receiver: slower) == "worker b")
  }

  @Test func theProcessorIsTheLimitOnlyIfTheStreamsNeedMoreOfIt() {
    #expect(limit(HostLoad(coresPercent: 100, threadPercent: 9)) == "path -")
    #expect(limit(HostLoad(coresPercent: 10, threadPercent: 99)) == "processor a")
  }

  @Test func aWorkerThatOnlyWakesLateIsNoLimit() {
    #expect(limit(HostLoad(workerPercent: 21, workerWaitMilliseconds: 4)) == "path -")
  }

  @Test func oneDisturbedRoundDecidesNothing() {
    let calm = HostLoad(workerPercent: 20, card: "eth0", cardPercent: 10)
    #expect(limit(calm, HostLoad(workerPercent: 99), calm) == "path -")
  }

  @Test func theBytesOfInterfacesAreReadByDirection() {
    let table = "Inter-|\n face |\n  eth0:123456789 2 0 0 0 0 0 0 77 1 0 0 0 0 0 0\nshort: 1\n"
    #expect(CardCounters.bytes(isSent: false, in: table) == ["eth0": 123_456_789])
    #expect(CardCounters.bytes(isSent: true, in: table) == ["eth0": 77])
  }

  @Test(arguments: [
    ("", "either --serve"), ("--serve 10.32.0.2", "either --serve"), ("web", "not a host address"),
    ("10.32.0.2 --once", "--once"), ("--serve --seconds 3", "for the client"),
    ("10.32.0.2 --streams 257", "--streams"), ("10.32.0.2 --streams 2 2", "twice"),
    ("10.32.0.2 --seconds 0", "--seconds"), ("--serve --address 10.32", "--address"),
    ("--serve --label web", "--label"),
  ])
  func mistakesAreNamed(line: String, message: String) throws {
    let error = try #require(throws: (any Error).self) {
      try ClusterCommand.parse(line.split(separator: " ").map(String.init))
    }
    #expect(ClusterCommand.message(for: error).contains(message))
  }
}
