// SPDX-License-Identifier: Apache-2.0

import CXDP
import Forwarding
import Inet
import Synchronization
import Tables
import Testing
import XDP

@testable import Dataplane

/// XDP mode selection by self test, on a real veth pair.
@Suite(.enabled(if: isRoot, rootComment)) struct SelfTestTests {
  @Test(.timeLimit(.minutes(5)), arguments: [1, 3])
  func vethCarriesTestFramesInNativeMode(queues: Int) async throws {
    try await inNewNamespace {
      let bench = try SelfTestBench(queues: queues)
      defer { bench.engine.stop() }
      try bench.open()
      let state = try #require(bench.engine.status(of: bench.port))
      #expect(state.mode == .native)
      #expect(state.reason == "native: carried 64 of 64 test frames")
      #expect(bench.sentCount == 64)
      // The self test does not affect the port's counters.
      #expect(state.kernelDrops.missed == 0)
      #expect(state.counters.allSatisfy { $0 == 0 })
      let there = try attached(bench.interfaceIndex)
      #expect(there.id == state.programIdentifier)
      #expect(there.mode == CXDP_MODE_NATIVE)
      #expect(bench.beginnings == 1 && bench.ends == 1)
    }
  }

  @Test(.timeLimit(.minutes(5)), arguments: [XDPMode.native, .generic])
  func modeThatIsAskedForIsTestedAlone(mode: XDPMode) async throws {
    try await inNewNamespace {
      let bench = try SelfTestBench(mode)
      defer { bench.engine.stop() }
      try bench.open()
      let state = try #require(bench.engine.status(of: bench.port))
      #expect(state.mode == (mode == .native ? .native : .generic))
      #expect(
        state.reason.hasPrefix("\(state.mode): asked for; carried 64 of 64 test frames"),
        "\(state.reason)")
      #expect(bench.sentCount == 64)
    }
  }

  @Test(.timeLimit(.minutes(5))) func modeWhoseFramesAreLostIsNotTaken() async throws {
    try await inNewNamespace {
      let bench = try SelfTestBench()
      defer { bench.engine.stop() }
      bench.lossy.withLock { $0 = CXDP_MODE_NATIVE }
      try bench.open()
      let state = try #require(bench.engine.status(of: bench.port))
      #expect(state.mode == .generic)
      #expect(state.reason.hasPrefix("generic: carried 64 of 64 test frames"), "\(state.reason)")
      #expect(state.reason.hasSuffix("; native carried 0 of 32"), "\(state.reason)")
      // Each mode gets its own `begin` and `end`.
      #expect(bench.beginnings == 2 && bench.ends == 2)
    }
  }

  @Test(.timeLimit(.minutes(5)), arguments: [XDPMode.automatic, .native, .generic])
  func framesThatArriveInNoModeAreAnErrorAndLeaveNothing(mode: XDPMode) async throws {
    try await inNewNamespace {
      let bench = try SelfTestBench(mode)
      defer { bench.engine.stop() }
      // Corrupt every test frame.
      bench.damages.withLock { $0 = true }
      let error = #expect(throws: EngineFailure.self) { try bench.open() }
      let tried =
        switch mode {
        case .automatic: "native carried 0 of 32, generic carried 0 of 32"
        case .native: "native carried 0 of 32"
        case .generic: "generic carried 0 of 32"
        }
      #expect(error == .noModeCarries(interface: "left", failures: tried))
      #expect(error?.description.contains("tc filter") == true)
      try bench.expectNothingLeft()
      bench.damages.withLock { $0 = false }
      try bench.open()
    }
  }

  @Test(.timeLimit(.minutes(5))) func peerThatIsDownIsAnErrorAndLeavesNothing() async throws {
    try await inNewNamespace {
      let bench = try SelfTestBench()
      defer { bench.engine.stop() }
      try run("ip link set right down")
      let error = #expect(throws: EngineFailure.self) { try bench.open() }
      #expect(error?.description.contains("test frames to left cannot be sent") == true)
      #expect(error?.description.contains("up") == true)
      #expect(bench.beginnings == 1 && bench.ends == bench.beginnings)
      try bench.expectNothingLeft()
      try run("ip link set right up")
      try bench.open()
    }
  }

  @Test(.timeLimit(.minutes(5)), arguments: [XDPMode.native, .generic])
  func programThatIsThereKeepsItsModeAndNothingIsSent(before: XDPMode) async throws {
    try await inNewNamespace {
      let bench = try SelfTestBench(before)
      defer { bench.engine.stop() }
      try bench.open()
      bench.engine.closePort(bench.port, keepsProgram: true)
      let sent = bench.sentCount
      let successor = try SelfTestBench.engine()
      defer { successor.stop() }
      try successor.openPort(bench.request(.present))
      let state = try #require(successor.status(of: bench.port))
      #expect(state.mode == (before == .native ? .native : .generic))
      #expect(
        state.reason
          == "\(state.mode): as the program that was there; not tested, because the interface may "
          + "have live traffic")
      #expect(bench.sentCount == sent)
    }
  }

  @Test(.timeLimit(.minutes(5))) func withoutATestTheDriverDecides() async throws {
    try await inNewNamespace {
      let bench = try SelfTestBench()
      defer { bench.engine.stop() }
      try bench.engine.openPort(bench.request(.driver))
      #expect(bench.engine.status(of: bench.port)?.reason == "native: supported by the driver")
      bench.engine.closePort(bench.port)
      try bench.engine.openPort(bench.request(.present))
      #expect(
        bench.engine.status(of: bench.port)?.reason
          == """
          native: supported by the driver; not tested, because the interface may have live \
          traffic
          """)
    }
  }
}

/// An engine with a veth pair: `left` is the port and `right` sends the test frames.
private final class SelfTestBench: TestFrameSending {
  let engine: Engine
  let interfaceIndex: UInt32
  let port = PortIndex(3)
  /// The XDP mode in which the sender drops test frames.
  let lossy = Mutex<cxdp_mode>(CXDP_MODE_NONE)
  let damages = Mutex(false)
  private let queues: Int
  private let counts = Mutex((sent: 0, beginnings: 0, ends: 0))

  let source = MACAddress(bits: 0x0200_0000_0001)
  let destination = MACAddress(bits: 0x0200_0000_0002)
  let frameLengthMax = 1514

  init(_ mode: XDPMode = .automatic, queues: Int = 1) throws {
    self.queues = queues
    let ends = "numrxqueues \(queues) numtxqueues \(queues)"
    try run("ip link add left \(ends) type veth peer name right \(ends)")
    try run("ip link set left up")
    try run("ip link set right up")
    interfaceIndex = try XDPTests.interfaceIndex("left")
    engine = try SelfTestBench.engine(mode)
  }

  static func engine(_ mode: XDPMode = .automatic) throws -> Engine {
    let memory = try SnapshotMemory(pageCount: 64, entryCountMax: 64)
    var options = Engine.Options(cores: [0], idle: .adaptive, frameCount: 1024)
    options.stationMode = mode
    return try Engine(options: options, snapshot: memory)
  }

  var sentCount: Int { counts.withLock { $0.sent } }
  var beginnings: Int { counts.withLock { $0.beginnings } }
  var ends: Int { counts.withLock { $0.ends } }

  func request(_ source: XDPModeSelection) -> PortRequest {
    PortRequest(
      port: port, kind: .station, interface: "left", interfaceIndex: interfaceIndex,
      queues: QueueCounts(receive: queues, transmit: queues), frameLengthMax: 1518,
      modeSource: source)
  }

  func open() throws(EngineFailure) {
    try engine.openPort(request(.tested(self, cookie: 0xFEED_0001)))
  }

  func begin() { counts.withLock { $0.beginnings += 1 } }

  func end() { counts.withLock { $0.ends += 1 } }

  func send(_ frames: [UInt8], length: Int) throws -> Int {
    let sender = try FrameSender("right")
    let mode = try attached(interfaceIndex).mode
    let isLost = lossy.withLock { $0 == mode }
    let isDamaged = damages.withLock { $0 }
    for first in stride(from: 0, to: frames.count, by: length) where !isLost {
      var frame = Array(frames[first..<first + length])
      if isDamaged { frame[length - 1] ^= 1 }
      try sender.send(frame)
    }
    let count = frames.count / length
    counts.withLock { $0.sent += count }
    return count
  }

  /// Expects no attached program and a free queue.
  func expectNothingLeft() throws {
    #expect(try attached(interfaceIndex).id == 0)
    #expect(engine.status(of: port) == nil)
    let umem = try UMEM(memory: MappedMemory(length: 16 * 4096, name: "weft-test"))
    let isFree = eventually {
      guard
        let socket = try? XDPSocket(
          umem: umem, options: .init(interface: "left", queue: 0, ringCapacity: 64))
      else { return false }
      socket.close()
      return true
    }
    #expect(isFree)
  }
}
