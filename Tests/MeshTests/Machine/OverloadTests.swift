// SPDX-License-Identifier: Apache-2.0

import Inet
import TestSupport
import Testing

@testable import Mesh

private struct LateTimers {
  private var detector = OverloadDetector()
  private var now = MeshInstant(nanoseconds: 1)

  var backoff: Duration { detector.backoff }

  mutating func fire(_ count: Int, late: Duration) {
    for _ in 0..<count {
      now = now.advanced(by: late + .milliseconds(10))
      detector.record(lateness: late, now: now)
    }
  }
}

@Suite struct OverloadTests {
  private let numbers = Array(UInt8(1)...18)
  private let start = MeshInstant(nanoseconds: 1)

  private func network(timerDelay: Duration) -> MachineNetwork {
    var network = MachineNetwork(seed: testSeed())
    network.timerDelay = timerDelay
    for number in numbers { network.add(number) }
    for number in numbers.dropFirst() { network.connect(number, to: 1) }
    return network
  }

  @Test func hostsThatStartTogetherSeldomDialEachOtherTwice() {
    var network = network(timerDelay: .zero)
    network.run(for: .seconds(3))
    #expect(network.isFullMesh(numbers))
    let dialCount = network.hosts.values.map(\.dials.count).reduce(0, +)
    #expect(dialCount <= numbers.count * (numbers.count - 1) / 2 * 5 / 4)
    #expect(network.hosts.values.allSatisfy { $0.machine.context.overloadBackoff == .zero })
  }

  @Test func hostsWithLateTimersBackOffAndStillConnect() {
    var network = network(timerDelay: .milliseconds(200))
    network.run(for: .seconds(12))
    #expect(network.isFullMesh(numbers))
    #expect(network.hosts.values.allSatisfy { $0.machine.gossip.routes.backoff > .seconds(1) })
    #expect(numbers.allSatisfy { network.read($0)?.peers.allSatisfy { $0.nextHop != nil } == true })
  }

  @Test func backoffIsBoundedAndEnds() {
    var timers = LateTimers()
    timers.fire(1, late: .seconds(60))
    timers.fire(1, late: .milliseconds(5))
    #expect(timers.backoff == .zero)
    timers.fire(100, late: .seconds(60))
    #expect(timers.backoff == OverloadDetector.backoffMax)
    timers.fire(40, late: .milliseconds(1))
    #expect(timers.backoff == .zero)
  }

  @Test func aShortBurstCausesOnlyAShortBackoffAlsoAfterAnEarlierOverload() {
    var timers = LateTimers()
    timers.fire(100, late: .seconds(1))
    timers.fire(100, late: .zero)
    timers.fire(13, late: .milliseconds(100))
    #expect(timers.backoff > .zero && timers.backoff <= .milliseconds(350))
  }

  @Test func stallsThatAreFarApartCauseNoBackoff() {
    var timers = LateTimers()
    timers.fire(1, late: .seconds(1))
    timers.fire(170, late: .zero)
    timers.fire(1, late: .seconds(1))
    timers.fire(1, late: .milliseconds(5))
    #expect(timers.backoff == .zero)
  }

  @Test func pendingDialsHoldBackDiscoveredAddressesButNotConfiguredOnes() {
    var pacer = DiscoveryPacer()
    pacer.beginRound(pendingCount: DiscoveryPacer.dialsPerRound, now: start)
    let view = DialScheduler.MeshState(discovered: [MachineNetwork.address(3)], pacer: pacer)
    var scheduler = DialScheduler(port: 6783)
    #expect(scheduler.plan(view, now: start).isEmpty)
    #expect(pacer.resumesAt != nil && scheduler.nextDeadline(view) == pacer.resumesAt)
    scheduler.connect([MachineNetwork.target(2)], isReplacing: false, now: start)
    #expect(scheduler.plan(view, now: start) == [MachineNetwork.address(2)])
  }

  @Test func overloadDelaysTheTCPFallbackOnlyOnce() {
    var requests = HeartbeatRequests(
      firstQueryAt: start, isHurried: false, heartbeatInterval: .seconds(2))
    var now = start
    var isDown: Bool { PathEvidence(heartbeats: requests.evidence).state == .down }
    for _ in 0..<10 where !isDown {
      now = requests.deadline ?? now
      _ = requests.update(latest: nil, grace: .seconds(4), now: now)
    }
    #expect(isDown && start.duration(to: now) == .milliseconds(4400))
  }
}
