// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import Sealing
import TestSupport
import Testing

/// The probes and local ports of direct paths.
struct TraversalTests {
  @Test(arguments: [true, false])
  func probeTakesItsOwnPathOnlyWithItsLinksKey(hasKey: Bool) throws {
    let bench = try SecureBench(ways: [2: .sealedSleeve(.chacha20poly1305)])
    var path = bench.bridge.vxlanPath(to: 1)
    (path.underlayPort, path.timeToLive, path.destinationPort) = (MemorySwitch.underlay, 3, 999)
    path.sealing = try #require(bench.mesh.sealing[2]) + (hasKey ? 0 : 1)
    var order = ControlFrameRequest(
      name: MemorySwitch.peerNames[2], overlay: .sleeve, frameLength: 22, connectionUID: 7)
    order.path = path.probePath(sourcePort: 61_200)
    bench.bridge.order(order)
    bench.bridge.worker.runIteration(times: 1)
    let sent: [[UInt8]] = bench.bridge.drain()[MemorySwitch.underlay] ?? []
    let ends: [UInt8] = path.destination.bytes + octets(UInt16(61_200)) + octets(UInt16(999))
    #expect(sent.map { Array($0[30..<38]) } == (hasKey ? [ends] : []))
    #expect(sent.allSatisfy { $0[22] == 3 })
    try bench.check()
  }

  @Test(arguments: [UInt16(61_183), 61_184, 62_207, 62_208])
  func sleeveIsReceivedOnTraversalPorts(port: UInt16) throws {
    let bench = try DecryptBench([2: .sealedSleeve(.chacha20poly1305)])
    let datagram = try bench.datagram([sleeveRecord(from: 2, to: 0, sleeveHeartbeat(7))], from: 2)
    var packet: [UInt8] = sleeveOuter(fromPeer: 2, datagram)
    packet.replaceSubrange(36..<38, with: octets(port))
    _ = try bench.pass(packet)
    #expect(bench.bridge.takeControlFrames().count == (TraversalPorts.range ~= port ? 1 : 0))
    #expect(try bench.isInOrder())
  }
}
