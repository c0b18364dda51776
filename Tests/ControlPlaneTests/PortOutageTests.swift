// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import ControlPlaneTestSupport
import Forwarding
import Inet
import Mesh
import ServiceAPI
import ServiceComponents
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import HostComponents
@testable import Replication

/// What follows when the client of a memif or DPDK port ends or stalls.
@Suite struct PortOutageTests {
  private var status = PortStatus(
    mode: .dpdk, reason: "", programIdentifier: 0, zeroCopy: false, queueCount: 1)
  private var liveness = ClientLiveness(nil)

  /// Returns the outage after each second. `dropped` frames count as sent, as with DPDK.
  private mutating func run(
    _ seconds: Int, isUp: Bool = true, sent: UInt64 = 0, refused: UInt64 = 0, dropped: UInt64 = 0
  ) -> [PortOutage?] {
    (0..<seconds).map { _ in
      status.isLinkUp = isUp
      status.counters[PortCounter.sentFrames.rawValue] += sent
      status.counters[PortCounter.droppedFrames.rawValue] += dropped
      status.transmitDrops[.ringFull] += refused
      liveness.tick(status)
      return liveness.outage
    }
  }

  @Test mutating func clientIsDisconnectedOnlyAfterTheTimeOfAHandover() {
    let brief = run(4, isUp: false) + run(1) + run(4, isUp: false)
    #expect(brief.allSatisfy { $0 == nil })
    let long = run(1, isUp: false) + run(1)
    #expect(long == [.disconnected, nil])
    liveness = ClientLiveness(.awaited)
    let first = run(9, isUp: false).suffix(1) + run(1)
    #expect(first == [.awaited, nil])
  }

  @Test mutating func slowClientIsNotStalled() {
    let states = run(9, sent: 1, refused: 1000) + run(9, sent: 1000, dropped: 999) + run(9)
    #expect(states.allSatisfy { $0 == nil } && !liveness.needsProbe)
  }

  @Test mutating func stalledClientIsProbedUntilItTakesFrames() {
    let start = run(2, sent: 256) + run(1, refused: 1)
    #expect(start == [nil, nil, nil] && liveness.needsProbe)
    let stall = run(2, sent: 1, dropped: 1) + run(2)
    #expect(stall == [nil, .stalled, .stalled, .stalled] && liveness.needsProbe)
    // Samples that fall between the sending of frames and their refusal.
    let raced = run(1, sent: 64, refused: 1) + run(1, dropped: 64) + run(1, sent: 9, refused: 1)
    #expect(raced == [.stalled, .stalled, .stalled])
    let end = run(2, sent: 1)
    #expect(end == [.stalled, nil] && !liveness.needsProbe)
  }

  /// Host `a` has the replica 2, and host `b` the replica 3.
  private func cluster() throws -> (a: ClusterHost, b: ClusterHost) {
    let (a, b) = (try ClusterHost(1), try ClusterHost(2))
    try a.write(
      .service, "web",
      #"{"name":"web","address":"10.32.8.1/12","ports":["80"],"replicas":["app=web"]}"#)
    a.arrive(2, labels: ["app": "web"])
    b.arrive(3, labels: ["app": "web"])
    a.meet(b)
    return (a, b)
  }

  @Test(arguments: [PortOutage.awaited, .disconnected, .stalled])
  func portWithAnOutageGetsNoConnectionsFromAnyHost(outage: PortOutage) throws {
    let (a, b) = try cluster()
    b.pass(.portOutage(PortIndex(3), outage))
    a.meet(b)
    #expect(a.serving == [2] && b.serving == [2])
    #expect(a.parts.balancer.reports[0].replicas.map(\.outage) == [nil, outage])
    b.pass(.portOutage(PortIndex(3), nil))
    a.meet(b)
    #expect(a.serving == [2, 3] && b.serving == [2, 3])
  }

  @Test func migratedGuestCountsWhereItRuns() throws {
    let (a, b) = try cluster()
    a.arrive(3, labels: ["app": "web"])
    for (source, target) in [(a, b), (b, a)] {
      source.pass(.portOutage(PortIndex(3), .disconnected))
      target.pass(.portOutage(PortIndex(3), nil))
      a.meet(b)
      #expect(a.serving == [2, 3] && b.serving == [2, 3])
    }
  }

  @Test func nextDaemonStartsFromTheAnnouncedOutages() throws {
    struct Engine: IdleEngine {}
    let (a, b) = try cluster()
    b.pass(.portOutage(PortIndex(3), .disconnected))
    a.meet(b)
    let saved = try ControlPlane.SavedState(b.disk, from: "disk")
    var options = ControlPlaneOptions.plain
    options.mesh = .init(nickname: "h")
    options.mesh?.name = b.name
    let next = try Dispatcher(options, saved: saved, Dependencies(engine: Engine()))
    for number: UInt16 in 3...5 {
      if number == 5 { next.pass(.configured(options)) }
      let guest = AttachedContainer(
        mac: MACAddress(bits: UInt64(number)), addresses: [read("10.32.0.\(number)/12")],
        isIsolated: nil, canMigrate: true)
      next.pass(.attachedContainer(PortIndex(number), guest))
    }
    #expect(
      (3...5).map { next.clients.outage(at: PortIndex($0)) } == [.disconnected, nil, .awaited])
  }
}
