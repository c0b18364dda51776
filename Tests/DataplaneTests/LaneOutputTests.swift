// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import Sealing
import TestSupport
import Testing

@testable import Dataplane

struct LaneOutputTests {
  @Test(arguments: [1, 2, 3, 8, 32], [1, 2, 32])
  func workersShareNoLane(workers: Int, remoteWorkers: Int) {
    let plan = LanePlan(workerCount: workers, remoteWorkerCount: remoteWorkers, arePortsOpen: true)
    let lanes = (0..<workers).flatMap { worker -> [UInt8] in
      let hashes = UInt16(0xC000)..<0xC100
      let long = Set(hashes.map { plan.lane(worker: worker, flowHash: $0).number })
      let short = hashes.map {
        plan.sharedLane(worker: worker, flowHash: $0, senderHash: $0, isUDP: $0 % 2 == 0)
      }
      #expect(workers == 32 || !long.contains(0))
      for number in UInt8(0)..<64 {
        let isShared = number % 3 == 0
        let relayed = plan.lane(worker: worker, continuing: number, isShared: isShared)
        #expect(plan.isShared(relayed) == isShared)
      }
      return Array(long) + Set(short.map(\.number))
    }
    #expect(Set(lanes).count == lanes.count)
    #expect(Set(lanes.map { Int($0) % remoteWorkers }).count == remoteWorkers)
    #expect(LanePlan.single.lane(worker: workers, flowHash: 0xC123) == .first)
  }

  @Test func shortFramesShareDatagramsAndOnlyTCPChangesItsLaneWithoutAPause() throws {
    let bench = try SecureBench(ways: [2: .sealedSleeve(.chacha20poly1305)])
    var path = try bench.bridge.path(to: 2, bench.security, bench.mesh)
    path.sleeve?.lanes = LanePlan(workerCount: 1, remoteWorkerCount: 1, arePortsOpen: true)
    bench.bridge.model.setPeer(
      try #require(bench.mesh.peers[2]), shortID: ShortID(MemorySwitch.peerShortID(2)), path: path,
      broadcast: [])
    bench.bridge.publish()
    let builder = FrameBuilder(sourceMAC: stationMAC(1), destinationMAC: stationMAC(12))
    func sourcePorts(isTCP: Bool, length: Int, second: UInt64) throws -> [UInt16] {
      bench.bridge.worker.io.lanes.setTime(ticks: second << 31)
      let frames = (UInt16(1)...16).map {
        isTCP
          ? builder.tcp(sourcePort: $0, destinationPort: 9, flags: 16, payload: zeroFrame(length))
          : builder.udp(sourcePort: $0, destinationPort: 9, payload: zeroFrame(length))
      }
      return try bench.pass(frames).map { UInt16($0[34]) << 8 | UInt16($0[35]) }
    }
    let shared = [MemorySwitch.sleevePort]
    #expect(try sourcePorts(isTCP: true, length: 1, second: 10) == shared)
    let streams = Set(try sourcePorts(isTCP: true, length: 1200, second: 10))
    #expect(streams.count > 10 && !streams.contains(shared[0]))
    #expect(try Set(sourcePorts(isTCP: true, length: 1, second: 11)) == streams)
    #expect(try sourcePorts(isTCP: true, length: 1, second: 12) == shared)

    #expect(try sourcePorts(isTCP: false, length: 1, second: 12) == shared)
    #expect(try Set(sourcePorts(isTCP: false, length: 1200, second: 13)) == Set(shared))
    let videos = Set(try sourcePorts(isTCP: false, length: 1200, second: 15))
    #expect(videos.count > 10)
    for second in UInt64(16)..<20 {
      #expect(try Set(sourcePorts(isTCP: false, length: 1, second: second)) == videos)
    }
  }

  @Test(arguments: [true, false], [true, false])
  func eachFlowKeepsOneLaneAndItsOrder(arePortsOpen: Bool, isOverIPv6: Bool) throws {
    let bench = try SecureBench(ways: [2: .sealedSleeve(.chacha20poly1305)]) {
      $0.isOverIPv6 = isOverIPv6
    }
    var path = try bench.bridge.path(to: 2, bench.security, bench.mesh)
    path.sleeve?.lanes = LanePlan(workerCount: 1, remoteWorkerCount: 8, arePortsOpen: arePortsOpen)
    bench.bridge.model.setPeer(
      try #require(bench.mesh.peers[2]), shortID: ShortID(MemorySwitch.peerShortID(2)), path: path,
      broadcast: [])
    bench.bridge.publish()
    let builder = FrameBuilder(sourceMAC: stationMAC(1), destinationMAC: stationMAC(12))
    let frames = (UInt8(0)..<64).map {
      builder.udp(sourcePort: UInt16($0 % 32), destinationPort: 9, payload: [$0])
    }
    var flows: [UInt8: [(lane: UInt8, frame: [UInt8])]] = [:]
    let udp = isOverIPv6 ? 54 : 34
    for outer in try bench.pass(frames) {
      var datagram = Array(outer[(udp + 8)...])
      let lane = datagram[7] >> 2
      let sourcePort = arePortsOpen ? 62_223 + UInt16(lane) : MemorySwitch.sleevePort
      #expect(Array(outer[udp..<udp + 2]) == octets(sourcePort))
      #expect(outer[isOverIPv6 ? 21 : 22] == (arePortsOpen ? 64 : 64 + lane))
      #expect(isOverIPv6 || internetChecksum(Array(outer[14..<34])) == 0)
      var span = datagram.mutableSpan
      let outcome = bench.mesh.others.open(&span, key: try #require(bench.mesh.othersOpening[2]))
      #expect(outcome == .done)
      for record in try #require(splitRecords(Array(datagram[30...]))) {
        flows[record.frame[35], default: []].append((lane, record.frame))
      }
    }
    // More than half of the 16 lanes for short frames.
    #expect(flows.count == 32 && Set(flows.values.map { $0[0].lane }).count > 8)
    for (flow, sent) in flows {
      #expect(sent.map(\.frame) == [frames[Int(flow)], frames[Int(flow) + 32]])
      #expect(Set(sent.map(\.lane)).count == 1)
    }
    try bench.check()
  }
}
