// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Foundation
import Routing
import SimulatedPorts
import TestSupport
import Testing

/// Checks that malformed frames on access and underlay ports cause no crash, uncounted drop or
/// chunk leak.
///
/// `WEFT_HOSTILE_FRAMES` sets the frame count; `make soak` uses ten million.
@Suite struct HostileFrameTests {
  private static let frameCount =
    ProcessInfo.processInfo.environment["WEFT_HOSTILE_FRAMES"].flatMap { Int($0) } ?? 100_000

  private static let seedCount = 4

  /// These reasons need conditions that the random frames do not create.
  private static let absentReasons: [DropReason] =
    [
      .portGone, .nextHopUnresolved, .nobodyToFloodTo, .faultInjected, .handOverRingFull,
      .piecesMissing, .controlRingFull, .keyMissing, .descriptorInvalid, .linkDown,
      .congestionWithoutECN, .floodLimited, .groupReportMalformed, .notGranted, .queueTooLong,
      .nestedTag, .otherVLAN,
    ] + IsolateTests.reasons + FilterBed.reasons

  private static let expectedReasons = DropReason.allCases.filter { !absentReasons.contains($0) }

  @Test(arguments: testSeeds(HostileFrameTests.seedCount))
  func everyHostileFrameHasAnEnd(seed: UInt64) throws {
    var flood = try HostileFlood(seed: seed)
    while flood.arrived < Self.frameCount / Self.seedCount { try flood.pass() }
    // The few frames of a run under a sanitizer can miss the rarest reasons.
    while flood.arrived < 25_000 {
      let account = try flood.bridge.account
      if Self.expectedReasons.allSatisfy({ account.dropped($0) > 0 }) { break }
      try flood.pass()
    }
    try flood.settle()
    print(flood)
    let account = try flood.bridge.account
    #expect(account.received == UInt64(flood.arrived), "\(flood)")
    #expect(account.sent == UInt64(flood.left), "\(flood)")
    for reason in Self.expectedReasons {
      #expect(account.dropped(reason) > 0, "\(flood): no frame met \(reason)")
    }
  }
}

/// Feeds malformed frames to a switch and counts its input and output.
private struct HostileFlood: CustomStringConvertible {
  let bridge: MemorySwitch
  private(set) var arrived = 0
  private(set) var left = 0
  private var frames: HostileFrames

  init(seed: UInt64) throws {
    var options = MemorySwitch.Options()
    // Small enough that rings and memory run out now and then.
    options.frameCount = 120
    options.ringCapacity = 32
    options.fillTarget = 16
    bridge = try MemorySwitch(options)
    _ = try bridge.joinSleeve(HostileFrames.sleeveOptions)
    // Peer 3 requires encrypted VXLAN, but no key is installed.
    bridge.setNeighbours([1: false, 2: false, 3: true])
    bridge.publish()
    for station in 0..<6 {
      bridge.learn(station, at: station < 4 ? behind(port: station / 2) : behind(endpoint: 0))
    }
    frames = HostileFrames(seed: seed)
  }

  /// Overflows the control frame ring with heartbeats.
  private mutating func fillReports() throws {
    let names = MemorySwitch.peerNames
    let beat = sleeveRecord(from: names[1], to: names[0], sleeveHeartbeat(1))
    let datagram = sleeveDatagram(from: names[1], [[UInt8]](repeating: beat, count: 64))
    let memory = try #require(bridge.ports[MemorySwitch.underlay])
    for _ in 0..<80 {
      if memory.arrive(sleeveOuter(fromPeer: 1, datagram)) { arrived += 1 }
      try runIteration()
    }
  }

  /// Injects up to eight random frames and runs one iteration.
  mutating func pass() throws {
    for _ in 0...frames.random.number(below: 8) {
      let chosen = frames.random.number(below: 6)
      let chosenPort = chosen > 2 ? MemorySwitch.underlay : port(chosen)
      let memory = try #require(bridge.ports[chosenPort])
      if memory.arrive(frames.next(isOuter: chosen > 2)) { arrived += 1 }
    }
    try runIteration()
    if frames.random.number(below: 6) == 0 { left += bridge.discard() }
    if frames.random.number(below: 100) == 0 { _ = bridge.takeControlFrames() }
  }

  /// Overflows the control frame ring, then drains all ports.
  mutating func settle() throws {
    try fillReports()
    for _ in 0..<8 {
      left += bridge.discard()
      try runIteration()
    }
  }

  private func runIteration() throws {
    _ = bridge.worker.runIteration()
    let account = try bridge.account
    // Stop at the first unbalanced iteration.
    try #require(account.isBalanced && account.held == 0, "\(self)")
    try #require(bridge.knownChunkCount == bridge.options.frameCount, "\(self)")
    _ = bridge.takeLearnEvents()
  }

  var description: String {
    guard let account = try? bridge.account else { return "\(frames.random)" }
    let drops = DropReason.allCases.map { "\($0) \(account.dropped($0))" }
    return "\(frames.random): \(arrived) arrived, \(account.sent) sent, \(account.copied) copied; "
      + drops.joined(separator: ", ")
  }
}
