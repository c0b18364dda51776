// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import Sealing
import SimulatedPorts
import TestSupport
import Testing
@testable import Dataplane
import Wire

@Suite struct SleeveAvoidanceTests {
  private let builder = FrameBuilder(sourceMAC: stationMAC(1), destinationMAC: stationMAC(12))

  private func bench(
    _ avoidance: SleeveAvoidance, arePortsOpen: Bool = true, isOverIPv6: Bool = false
  ) throws -> SecureBench {
    let bench = try SecureBench(ways: [2: .sealedSleeve(.chacha20poly1305)]) {
      $0.isOverIPv6 = isOverIPv6
    }
    var path = try bench.bridge.path(to: 2, bench.security, bench.mesh)
    path.sleeve?.lanes = LanePlan(workerCount: 1, remoteWorkerCount: 8, arePortsOpen: arePortsOpen)
    path.sleeve?.avoidance = avoidance
    bench.bridge.model.setPeer(
      try #require(bench.mesh.peers[2]), shortID: ShortID(MemorySwitch.peerShortID(2)), path: path,
      broadcast: [])
    bench.bridge.publish()
    return bench
  }

  @Test(arguments: [true, false], [true, false])
  func lanesLeaveAvoidedPortsAndKeepTheirBuckets(arePortsOpen: Bool, isOverIPv6: Bool) throws {
    let avoided: UInt64 = 0x9249_2492_4924_9249
    let bench = try bench(
      SleeveAvoidance(lanePorts: avoided, meshPort: !arePortsOpen), arePortsOpen: arePortsOpen,
      isOverIPv6: isOverIPv6)
    let frames = (0..<64).map {
      builder.udp(
        sourcePort: UInt16($0), destinationPort: 9, payload: .init(repeating: 0, count: $0 * 20))
    }
    let udp = isOverIPv6 ? 54 : 34
    var ports: Set<Int> = []
    for outer in try bench.pass(frames) {
      let lane = Int(outer[udp + 15] >> 2)
      let port = Int(outer[udp]) * 256 + Int(outer[udp + 1]) - 62_223
      #expect((0..<64).contains(port) && avoided >> port & 1 == 0)
      #expect(port == lane || avoided >> lane & 1 == 1)
      #expect((port + Int(outer[isOverIPv6 ? 21 : 22])) % 64 == lane)
      #expect(isOverIPv6 || internetChecksum(Array(outer[14..<34])) == 0)
      ports.insert(port)
    }
    #expect(ports.count > 16)
    try bench.check()
  }

  @Test(arguments: [true, false]) func datagramsAreJoinedUnlessGSOIsAvoided(avoids: Bool) throws {
    let bench = try bench(SleeveAvoidance(segmentation: avoids))
    let slot = MemorySwitch.underlay.number
    let wire = try SocketPairPort(port: MemorySwitch.underlay, kind: .underlay)
    defer { withExtendedLifetime(wire) {} }
    try bench.bridge.stop(MemorySwitch.underlay)
    bench.bridge.channels.ports.fill(slot, with: wire.queue(of: bench.bridge.channels))
    bench.bridge.command(WorkerCommand(.startQueue, slot: slot))
    let frame = builder.udp(
      sourcePort: 1, destinationPort: 9, payload: .init(repeating: 0, count: 1000))
    _ = try bench.pass(Array(repeating: frame, count: 10))
    #expect(wire.takeSent().count == (avoids ? 10 : 1))
    try bench.check()
  }
}
