// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Foundation
import Glibc
import Inet
import Synchronization
import Testing
import XDP

@testable import Dataplane

/// UDP socket ports with real workers, including on small-MTU interfaces.
@Suite(.serialized, .enabled(if: isRoot, rootComment))
struct SocketPortEngineTests {
  private let port = PortIndex(5)

  private func engine(
    _ workers: Int = 1, _ idle: IdleMode = .adaptive, isElastic: Bool = false
  ) throws -> Engine {
    let memory = try SnapshotMemory(pageCount: 64, entryCountMax: 64)
    let writer = try SnapshotWriter(memory: memory, seed: 1)
    #expect(writer.generation > 0)
    var options = Engine.Options(
      cores: Array(repeating: 0, count: workers), idle: idle, frameCount: 4096)
    if isElastic { options.scaling = Engine.Scaling(ceiling: workers) }
    return try Engine(options: options, snapshot: memory)
  }

  private func request(_ udpPorts: [UInt16]) -> UDPUnderlayPortRequest {
    UDPUnderlayPortRequest(port: port, address: UnderlayAddress.any, udpPorts: udpPorts)
  }

  private func received(_ engine: Engine) -> UInt64 {
    engine.status(of: port)?.counters[PortCounter.receivedFrames.rawValue] ?? 0
  }

  @Test(.timeLimit(.minutes(5))) func sleepingWorkerWakesForEveryUDPPort() async throws {
    try await inNewNamespace {
      try run("ip link set lo up")
      let engine = try engine()
      defer { engine.stop() }
      try engine.openSockets(request([6783, 6784]))
      let state = try #require(engine.status(of: port))
      #expect(state.mode == .sockets && state.queueCount == 1 && state.programIdentifier == 0)
      #expect(state.reason == "UDP ports 6783, 6784 of 0.0.0.0")
      let plain = try PlainSocket()
      for (count, udpPort) in ([6783, 6784, 6784, 6783] as [UInt16]).enumerated() {
        let sleeps = engine.counters(of: 0)?[WorkerCounter.sleeps.rawValue] ?? 0
        let hasSlept = eventually {
          (engine.counters(of: 0)?[WorkerCounter.sleeps.rawValue] ?? 0) > sleeps
        }
        #expect(hasSlept)
        #expect(plain.send([1, 2, 3], to: udpPort))
        let hasCome = eventually { received(engine) == UInt64(count + 1) }
        #expect(hasCome)
      }
      #expect(engine.closePort(port) == [])
      let isBalanced = eventually { engine.account()?.isBalanced == true }
      #expect(isBalanced && engine.account()?.received == 4)
    }
  }

  @Test(.timeLimit(.minutes(5))) func workersShareWhatFlowsThereAre() async throws {
    try await inNewNamespace {
      try run("ip link set lo up")
      let engine = try engine(2)
      defer { engine.stop() }
      try engine.openSockets(request([6783]))
      #expect(engine.status(of: port)?.queueCount == 2)
      for _ in 0..<40 { #expect(try PlainSocket().send([1], to: 6783)) }
      let hasCome = eventually { received(engine) == 40 }
      #expect(hasCome)
      let shares = [0, 1].map { engine.counters(of: $0)?[WorkerCounter.received.rawValue] ?? 0 }
      #expect(shares.allSatisfy { $0 > 0 } && shares.reduce(0, +) == 40, "\(shares)")
    }
  }

  @Test(.timeLimit(.minutes(5))) func onlyTheFirstOfElasticWorkersReceives() async throws {
    try await inNewNamespace {
      try run("ip link set lo up")
      let engine = try engine(8, isElastic: true)
      defer { engine.stop() }
      try engine.openSockets(request([6783]))
      try engine.startPollers(Engine.Layout())
      #expect(engine.status(of: port)?.queueCount == 8)
      try engine.addUDPPort(6784, port: port)
      #expect(try engine.cedeUDPPort(6783, port: port))
      try engine.reclaimUDPPort(6783, port: port)
      engine.useLanePorts(.init(meshPort: 6783, sendsLanes: true, sendsVXLAN: false), port: port)
      for number: UInt16 in 0..<40 { #expect(try PlainSocket().send([1], to: 6783 + number % 2)) }
      let hasCome = eventually { engine.counters(of: 0)?[WorkerCounter.received.rawValue] == 40 }
      #expect(hasCome && engine.closePort(port) == [])
      for udpPort in [6783, 6784, Lane.firstPort] { try UDPQueueOwner.requireFree(udpPort, .any) }
    }
  }

  @Test(.timeLimit(.minutes(5))) func lanesLeaveFromTheirPortsOrElseTheMeshPort() async throws {
    try await inNewNamespace {
      try run("ip link set lo up")
      var options = SocketBench.Options()
      options.udpPorts = [6784, 6783]
      let (bench, first) = (try SocketBench(options), Lane.firstPort)
      let plain = try PlainSocket(udpPort: first + 2)
      func sources(lanes: Bool, vxlan: Bool) -> [UInt16?] {
        bench.port.useLanePorts(.init(meshPort: 6783, sendsLanes: lanes, sendsVXLAN: vxlan))
        let all: [(UInt16, UInt8)] = [(first + 1, 2), (first + 2, 2), (first + 3, 8)]
        return all.map { udpPort, flags in
          _ = bench.send([UnderlayFrame(from: udpPort, to: plain.udpPort).bytes([flags, 0, 0, 0])])
          return plain.receive()?.source.port
        }
      }
      #expect(sources(lanes: true, vxlan: false) == [62_224, 6783, 6784])
      #expect(sources(lanes: false, vxlan: true) == [6783, 6783, 62_226])
      #expect(bench.port.lanes.missingCount == 1 && bench.isAtRest)
    }
  }

  @Test(.timeLimit(.minutes(5))) func udpPortsComeAndGoWhileOthersReceive() async throws {
    try await inNewNamespace {
      try run("ip link set lo up")
      let engine = try engine(2)
      defer { engine.stop() }
      try engine.openSockets(request([6783]))
      let plain = try PlainSocket()
      var sent: UInt64 = 0
      for _ in 0..<20 {
        try engine.addUDPPort(7784, port: port)
        #expect(engine.status(of: port)?.reason == "UDP ports 6783, 7784 of 0.0.0.0")
        for udpPort in [6783, 7784] as [UInt16] {
          for _ in 0..<10 where plain.send([1], to: udpPort) { sent += 1 }
        }
        let hasCome = eventually { received(engine) == sent }
        #expect(hasCome)
        try engine.removeUDPPort(7784, port: port)
        try engine.removeUDPPort(6783, port: port)
        #expect(engine.status(of: port)?.reason == "UDP port 6783 of 0.0.0.0")
        try UDPQueueOwner.requireFree(7784, UnderlayAddress.any)
      }
      let other = try PlainSocket(udpPort: 7784)
      #expect(throws: EngineFailure.self) { try engine.addUDPPort(other.udpPort, port: port) }
      #expect(engine.status(of: port)?.reason == "UDP port 6783 of 0.0.0.0")
      #expect(sent == 400)
    }
  }

  @Test(.timeLimit(.minutes(5))) func portClosesAndOpensUnderTraffic() async throws {
    try await inNewNamespace {
      try run("ip link set lo up")
      let engine = try engine(2, .spin)
      defer { engine.stop() }
      let sender = try Sender()
      for _ in 0..<20 {
        try engine.openSockets(request([6783]))
        let hasCome = eventually { received(engine) > 100 }
        #expect(hasCome)
        #expect(throws: EngineFailure.self) { try engine.openSockets(request([6783])) }
        #expect(engine.closePort(port) == [])
      }
      sender.stop()
      let isBalanced = eventually { engine.account()?.isBalanced == true }
      #expect(isBalanced)
      try engine.openSockets(request([6783]))
      let plain = try PlainSocket()
      for _ in 0..<50 {
        #expect(plain.send([UInt8](repeating: 1, count: 65_000), to: 6783))
        usleep(1000)
      }
      let hasCome = eventually { received(engine) == 50 }
      #expect(hasCome && engine.status(of: port)?.kernelDrops.receiveDropped == 0)
    }
  }

  @Test(.timeLimit(.minutes(5))) func portThatIsTakenIsRefusedAndNothingIsLeft() async throws {
    try await inNewNamespace {
      try run("ip link set lo up")
      let engine = try engine(2)
      defer { engine.stop() }
      do {
        let other = try PlainSocket(udpPort: 6784)
        #expect(throws: EngineFailure.self) {
          try engine.openSockets(request([6783, other.udpPort]))
        }
        #expect(engine.status(of: port) == nil)
        try UDPQueueOwner.requireFree(6783, UnderlayAddress.any)
      }
      try engine.openSockets(request([6783, 6784]))
    }
  }

  @Test(.timeLimit(.minutes(5))) func dontFragmentIsObeyedByTheInterface() async throws {
    try await inNewNamespace {
      try run("ip link set lo mtu 1500 up")
      let bench = try SocketBench()
      let plain = try PlainSocket()
      var whole = UnderlayFrame(from: bench.udpPort, to: plain.udpPort)
      whole.mayFragment = false
      var fragmented = whole
      fragmented.mayFragment = true
      let fits = [UInt8](repeating: 1, count: 1472)
      let long = [UInt8](repeating: 2, count: 1473)
      let longest = [UInt8](repeating: 3, count: 65_507)
      _ = bench.send([
        whole.bytes(fits), whole.bytes(long), fragmented.bytes(longest), whole.bytes(longest),
        fragmented.bytes(long), whole.bytes(fits),
      ])
      #expect(plain.receive(count: 4) == [fits, longest, long, fits])
      #expect(plain.isEmpty && bench.losses == (0, 0, 2, 0) && bench.isAtRest)
    }
  }

  /// The kernel reports qdisc drops as successful sends unless error reporting is enabled.
  @Test(.timeLimit(.minutes(5))) func whatAFullQueueDropsIsCounted() async throws {
    try await inNewNamespace {
      try run("ip link set lo mtu 1500 up")
      let bench = try SocketBench()
      let plain = try PlainSocket()
      var outer = UnderlayFrame(from: bench.udpPort, to: plain.udpPort)
      try run("tc qdisc add dev lo root pfifo limit 0")
      _ = bench.send((0..<20).map { outer.bytes([UInt8($0)]) })
      outer.mayFragment = true
      _ = bench.send([outer.bytes([UInt8](repeating: 1, count: 5000))])
      #expect(bench.losses == (0, 0, 0, 21) && plain.isEmpty && bench.isAtRest)
      try run("tc qdisc del dev lo root")
      _ = bench.send([outer.bytes([1])])
      #expect(plain.receive(count: 1) == [[1]] && bench.losses == (0, 0, 0, 21))
    }
  }

  /// UDP GSO rejects segments that need fragmentation, so they are sent individually.
  @Test(.timeLimit(.minutes(5)), arguments: [false, true])
  func messageThatCannotBeCutGoesInPieces(sharesSockets: Bool) async throws {
    try await inNewNamespace {
      try run("ip link set lo mtu 1500 up")
      var options = SocketBench.Options()
      options.sharesSockets = sharesSockets
      let bench = try SocketBench(options)
      let plain = try PlainSocket()
      var outer = UnderlayFrame(from: bench.udpPort, to: plain.udpPort)
      outer.mayFragment = true
      for length in [5000, 1473, 1472, 1400] {
        for round in 0..<3 {
          let payloads = (0..<10).map { [UInt8](repeating: UInt8($0 + round), count: length) }
          _ = bench.send(payloads.map { outer.bytes($0) })
          #expect(plain.receive(count: 10) == payloads, "\(length) bytes, round \(round)")
        }
      }
      #expect(plain.join())
      _ = bench.send((0..<10).map { _ in outer.bytes([UInt8](repeating: 9, count: 1400)) })
      #expect(plain.receive()?.bytes.count == 14_000, "shorter ones are still cut")
      #expect(plain.isEmpty && bench.losses == (0, 0, 0, 0) && bench.isAtRest)
    }
  }
}

/// Sends to UDP port 6783 from several source ports until stopped.
private final class Sender: Sendable {
  private let isStopped = Atomic(false)
  private let hasStopped = Atomic(false)

  init() throws {
    let sockets = try (0..<8).map { _ in try PlainSocket() }
    let box = UncheckedBox(sockets)
    Thread.detachNewThread { [self] in
      while !isStopped.load(ordering: .relaxed) {
        for socket in box.sockets {
          socket.send([UInt8](repeating: 1, count: 500), to: 6783)
        }
        usleep(100)
      }
      hasStopped.store(true, ordering: .releasing)
    }
  }

  func stop() {
    isStopped.store(true, ordering: .relaxed)
    let hasEnded = eventually { hasStopped.load(ordering: .acquiring) }
    #expect(hasEnded, "the sender does not stop")
  }
}

/// Transfers sockets to another thread.
private final class UncheckedBox: @unchecked Sendable {
  let sockets: [PlainSocket]

  init(_ sockets: [PlainSocket]) { self.sockets = sockets }
}
