// SPDX-License-Identifier: Apache-2.0

import APICore
import HostNetwork
import Inet
import Mesh
import TestSupport
import Testing

@testable import PolicyComponents

@Suite struct ConnectionCollectorTests {
  private let now = MeshInstant(nanoseconds: 1_000_000_000)
  private var collector = ConnectionCollector()

  /// Adds a reading with that many refusals of each sender, in which some set is overflowing.
  private mutating func add(_ counts: [String: Int], of id: Int32? = nil) {
    var log = PacketLog()
    log.isOverflowing = true
    for (sender, count) in counts {
      let source: UnderlayAddress = read(sender)
      let destination: UnderlayAddress = read(source.isIPv6 ? "fd00::1" : "192.0.2.1")
      for port in 1...count {
        let ports = LoggedPacket.Ports(source: UInt16(port), destination: 80)
        log.ages[LoggedPacket(from: source, to: destination, transport: 6, ports: ports)] = .zero
      }
    }
    collector.add(log, of: id, among: [], hostAddresses: [], at: now)
  }

  @Test mutating func aFullSetIsReportedWithItsBusiestSenderWhileFlowsAreRecorded() {
    add(["192.0.2.8": 800, "fd00::8": 800])
    #expect(collector.problem == nil, "each IP version has its own set")
    for _ in 0..<2 { add(["192.0.2.8": 24, "192.0.2.9": 1000]) }
    #expect(collector.problem?.code == .flowsNotRecorded)
    #expect(collector.problem?.message.contains("most come from 192.0.2.9:") == true)
    add(["192.0.2.9": 800])
    #expect(collector.problem == nil)

    add(["192.0.2.9": 1024], of: 7)
    _ = collector.take()
    collector.tick(at: now)
    #expect(collector.problem != nil)
    for _ in 0..<2 { collector.tick(at: now) }
    #expect(collector.problem == nil)
  }
}
