// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import Sealing
import Testing

/// The protocol with peers that answer no surveys.
struct LanePortTests {
  private func pair(
    workers: Int?, suite: CipherSuite = .aes256gcm, blockedLane: UInt8? = nil
  ) throws -> OverlayPair {
    let terms = try [
      sealingTerms(1, suites: [suite]), sealingTerms(2, isOutbound: false, suites: [suite]),
    ]
    var pair = try OverlayPair(key: testKey, hasFastHeartbeats: true, terms: terms) {
      $0.remoteWorkerCount = workers
    }
    pair.blockedLane = blockedLane
    pair.confirmBoth()
    pair.run(until: .seconds(1))
    return pair
  }

  @Test func eachDirectionUsesThePortsOnlyWhileItsProbesArrive() throws {
    var pair = try pair(workers: 2)
    var open: [Bool?] { pair.ends.map { $0.sleeveLink?.lanes?.arePortsOpen } }
    sendBulk(&pair, during: 2...2, from: [0, 1])
    #expect(open == [true, true])
    pair.endsBlockingLanePorts = [0]
    sendBulk(&pair, during: 3...15, from: [0, 1])
    #expect(open == [true, false])
    pair.endsBlockingLanePorts = []
    sendBulk(&pair, during: 16...30, from: [0, 1])
    #expect(open == [true, true])
    #expect(pair.ends.map { $0.sleeveLink?.remote } == [dialledAddress, diallerAddress])
    #expect(pair.ends.allSatisfy { $0.counts == OverlaySelector.Counts() })
  }

  private func sendBulk(
    _ pair: inout OverlayPair, during seconds: ClosedRange<Int>, from ends: [Int] = [0]
  ) {
    for second in seconds {
      for end in ends { pair.at(end) { $0.recordLoad(now: $1) } }
      pair.run(until: .seconds(second))
    }
  }

  @Test func portsToOneWorkerAreVerifiedAndUsedWhileBulkTrafficFlows() throws {
    var pair = try pair(workers: 1)
    var open: [Bool?] { pair.ends.map { $0.sleeveLink?.lanes?.arePortsOpen } }
    var probeCount: Int { pair.probes.joined().count { $0.lane != nil } }
    sendBulk(&pair, during: 2...2)
    #expect(open == [true, false])
    sendBulk(&pair, during: 3...300)
    #expect(open == [true, false] && probeCount <= 64 + 150)
    pair.run(until: .seconds(335))
    let count = probeCount
    pair.run(until: .seconds(400))
    #expect(open == [false, false] && probeCount == count)
    sendBulk(&pair, during: 401...401)
    #expect(open == [true, false])
    pair.endsBlockingLanePorts = [1]
    sendBulk(&pair, during: 402...412)
    #expect(open == [false, false])
  }

  @Test func roundsOnBlockedPortsBackOff() {
    var monitor = LanePortMonitor()
    #expect(
      (0..<1000).filter { _ in monitor.takeRoundProbes(countMax: 64) > 0 } == [0, 1, 12, 113, 714])
  }

  @Test func blockedPortsReopenOnlyWhenEveryLaneArrivesAgain() {
    var monitor = LanePortMonitor()
    for _ in 0..<2 {
      let opening = (0..<LanePortMonitor.laneCount).filter { monitor.receiveProbe(lane: $0) }
      let blocking = (1...6).filter { _ in monitor.receiveHeartbeat() }
      #expect(opening == [63] && blocking == [5])
    }
  }

  @Test func oneBlockedPortKeepsAllLanesOnTheMeshPort() throws {
    var pair = try pair(workers: 2, blockedLane: 40)
    var isOpen: Bool? { pair.ends[0].sleeveLink?.lanes?.arePortsOpen }
    #expect(isOpen == false)
    for (lane, seconds) in [(40, 300), (nil, 430), (7, 700)] as [(UInt8?, Int)] {
      pair.blockedLane = lane
      sendBulk(&pair, during: Int(pair.now.components.seconds) + 1...seconds)
      #expect(isOpen == (lane == nil))
    }
    #expect(pair.controls[1].count { $0[1] == OverlayControlMessageType.lanePortsOpen } == 1)
  }

  @Test(arguments: [(nil, .aes256gcm), (2, .secretbox), (8, .aes256gcm)] as [(Int?, CipherSuite)])
  func anIdleLinkProbesNoPorts(workers: Int?, suite: CipherSuite) throws {
    let pair = try pair(workers: workers, suite: suite)
    #expect(pair.ends[0].sleeveLink?.isWorking == true)
    #expect(pair.probes.joined().allSatisfy { $0.lane == nil })
    #expect((pair.ends[0].sleeveLink?.lanes != nil) == (workers == 8))
  }

  @Test(arguments: [("lanes=8", 8), ("lively", nil), ("lanes=-1", nil), ("lanes=9999999", nil)])
  func workerCountIsReadFromTheFlag(flag: String, count: Int?) {
    let features = HandshakeFeatures(
      name: dialler, nickname: "", uid: 1, connectionID: 1, shortID: nil, isTrusting: false,
      overlays: nil, extensions: [flag])
    #expect(features.workerCount == count)
  }
}
