// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Routing
import SimulatedPorts
import TestSupport
import Testing

/// Checks that every drop is counted and no chunk leaks under random input.
struct AccountingTests {
  /// Frames for each seed; 20,000 in all.
  private static var frameCount: Int { 20_000 / testSeeds().count }

  /// Drop reasons that the random frames must trigger for adequate coverage.
  private static let commonReasons = DropReason.allCases.filter {
    !(IsolateTests.reasons + FilterBed.reasons + [.nestedTag]).contains($0)
  }.filter {
    ![
      .nobodyToFloodTo, .nextHopUnresolved, .portGone, .faultInjected, .handOverRingFull,
      .controlRingFull, .piecesMissing, .keyMissing, .descriptorInvalid, .linkDown,
      .congestionWithoutECN, .floodLimited, .groupReportMalformed, .notGranted, .queueTooLong,
      .otherVLAN,
    ].contains($0)
  }

  @Test(arguments: testSeeds())
  func accountIsExactAfterEveryBreathAndNoChunkLeaks(seed: UInt64) throws {
    var frames = HostileFrames(seed: seed)
    var random = SeededGenerator(seed: seed)
    var options = MemorySwitch.Options()
    // Small enough that rings and memory run out now and then.
    options.frameCount = 80
    options.ringCapacity = 32
    options.fillTarget = 16
    let bridge = try MemorySwitch(options)
    _ = try bridge.joinSleeve(HostileFrames.sleeveOptions)
    // Peer 3 requires encryption, but some frames from its address are unencrypted.
    bridge.setNeighbours([1: false, 2: false, 3: true])
    for station in 0..<6 { bridge.learn(station, at: location(station)) }
    var arrived = 0
    // Some seeds need further rounds to meet the rarest reasons.
    for _ in 0..<5 {
      for _ in 0..<AccountingTests.frameCount {
        arrived += try arrive(bridge, &frames, &random) ? 1 : 0
        if random.number(below: 4) == 0 { try runIteration(bridge, random) }
        if random.number(below: 60) == 0 { _ = bridge.drain() }
        if random.number(below: 200) == 0 { try replacePort(bridge, &random) }
      }
      let account = try bridge.account
      if AccountingTests.commonReasons.allSatisfy({ account.dropped($0) > 0 }) { break }
    }
    try settle(bridge, random)
    #expect(try bridge.account.received <= UInt64(arrived), "\(random)")
    let account = try bridge.account
    for reason in AccountingTests.commonReasons {
      #expect(account.dropped(reason) > 0, "\(random): no frame met \(reason)")
    }
  }

  @Test(arguments: testSeeds())
  func everyFrameThatArrivesIsReceivedWhileNoPortIsClosed(seed: UInt64) throws {
    var frames = HostileFrames(seed: seed)
    var random = SeededGenerator(seed: seed)
    let bridge = try MemorySwitch()
    _ = try bridge.joinSleeve(HostileFrames.sleeveOptions)
    var arrived: UInt64 = 0
    for _ in 0..<500 {
      arrived += try arrive(bridge, &frames, &random) ? 1 : 0
      if random.number(below: 8) == 0 { try runIteration(bridge, random) }
      if random.number(below: 8) == 0 { _ = bridge.drain() }
    }
    try settle(bridge, random)
    #expect(try bridge.account.received == arrived, "\(random)")
  }

  /// Places two MAC addresses behind each of port 0, port 1 and endpoint 0.
  private func location(_ station: Int) -> Location {
    station < 4 ? behind(port: station / 2) : behind(endpoint: 0)
  }

  private func runIteration(_ bridge: MemorySwitch, _ random: SeededGenerator) throws {
    _ = bridge.worker.runIteration()
    let account = try bridge.account
    // Stop at the first unbalanced iteration.
    try #require(account.isBalanced, "\(random): \(account)")
    let known = bridge.knownChunkCount
    try #require(known == bridge.options.frameCount, "\(random)")
    _ = bridge.takeLearnEvents()
  }

  private func settle(_ bridge: MemorySwitch, _ random: SeededGenerator) throws {
    for _ in 0..<8 {
      _ = bridge.drain()
      try runIteration(bridge, random)
    }
  }

  /// Closes and reopens a random port without draining its rings.
  private func replacePort(_ bridge: MemorySwitch, _ random: inout SeededGenerator) throws {
    let chosen = random.number(below: 4)
    let port = chosen == 3 ? MemorySwitch.underlay : port(chosen)
    try bridge.stop(port)
    try runIteration(bridge, random)
    try bridge.start(port, kind: chosen == 3 ? .underlay : .station)
  }

  private func arrive(
    _ bridge: MemorySwitch, _ frames: inout HostileFrames, _ random: inout SeededGenerator
  ) throws -> Bool {
    let chosen = random.number(below: 5)
    let port = chosen > 2 ? MemorySwitch.underlay : port(chosen)
    let memory = try #require(bridge.ports[port])
    return memory.arrive(frames.next(isOuter: chosen > 2))
  }
}
