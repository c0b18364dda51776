// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Inet
import Synchronization
import Testing
import XDP

@testable import Dataplane

/// Underlays without AF_XDP multi-buffer support (before Linux 6.6), or that require native mode.
@Suite(.serialized, .enabled(if: isRoot, rootComment))
struct WithoutPiecesTests {
  private let underlay = PortIndex(0)
  private let sockets = PortIndex(1)

  private func engine(_ mode: XDPMode = .automatic) throws -> Engine {
    let memory = try SnapshotMemory(pageCount: 64, entryCountMax: 64)
    let writer = try SnapshotWriter(memory: memory, seed: 1)
    #expect(writer.generation > 0)
    var options = Engine.Options(cores: [0], idle: .adaptive, frameCount: 4096)
    options.isMultiBuffer = false
    options.underlayMode = mode
    return try Engine(options: options, snapshot: memory)
  }

  private func request() throws -> PortRequest {
    PortRequest(
      port: underlay, kind: .underlay, interface: "left",
      interfaceIndex: try interfaceIndex("left"), queues: QueueCounts(receive: 1, transmit: 1),
      frameLengthMax: 9014,
      overlayAddresses: [.init(OuterFrame.ours.address, port: OuterFrame.ours.port)])
  }

  private func received(_ engine: Engine, _ port: PortIndex) -> UInt64 {
    engine.status(of: port)?.counters[PortCounter.receivedFrames.rawValue] ?? 0
  }

  /// UDP sockets receive every datagram that is too long for AF_XDP.
  @Test(.timeLimit(.minutes(5)), arguments: [XDPMode.native, .generic])
  func datagramsThatAFXDPDoesNotTakeComeThroughSockets(mode: XDPMode) async throws {
    try await inNewNamespace {
      try makePair()
      for end in ["left", "right"] { try run("ip link set \(end) mtu 9000") }
      let engine = try engine(mode)
      defer { engine.stop() }
      #expect(engine.frameLengthMax == 3840 && engine.underlayFrameLengthMax == 3520)
      try engine.openPort(try request())
      try engine.openSockets(
        UDPUnderlayPortRequest(
          port: sockets, address: .any, udpPorts: [OuterFrame.ours.port]))
      let sender = try FrameSender("right")
      let lengths = [60, 3518, 3519, 3520, 3521, 3839, 3840, 3841, 9014]
      for length in lengths {
        var frame = OuterFrame()
        frame.payload = [UInt8](repeating: 1, count: length - 42)
        try sender.send(frame.bytes)
      }
      let isComplete = eventually {
        received(engine, underlay) + received(engine, sockets) == UInt64(lengths.count)
      }
      #expect(isComplete, "\(received(engine, underlay)) and \(received(engine, sockets))")
      // Old kernels linearise frames in generic mode.
      let count = received(engine, sockets)
      #expect(count == 5 || mode == .generic && count == 2)
      #expect(engine.status(of: underlay)?.kernelDrops.receiveDropped == 0)
      let slot = engine.device(of: sockets)?.port.queues[0].slot
      let lengthMax = engine.hosts[0].channels.ports.frameLengthMax(of: try #require(slot))
      #expect(lengthMax == 65_549, "what they send may be as long")
      let isBalanced = eventually { engine.account()?.isBalanced == true }
      #expect(isBalanced)
    }
  }

  @Test(.timeLimit(.minutes(5))) func whereOnlyNativeModeWillDoGenericIsRefused() async throws {
    try await inNewNamespace {
      try makePair()
      var request = try request()
      request.needsNative = true
      let refusal = EngineFailure.genericUnfit(interface: "left")
      let generic = try self.engine(.generic)
      defer { generic.stop() }
      #expect(throws: refusal) { try generic.openPort(request) }
      #expect(!refusal.mayFollowAttach)
      let engine = try engine()
      defer { engine.stop() }
      try engine.openPort(request)
      let state = try #require(engine.status(of: underlay))
      #expect(state.mode == .native)
      #expect(
        state.reason.hasPrefix("no zero-copy, EOPNOTSUPP: this kernel's driver does not support it")
      )
      #expect(state.reason.hasSuffix("; native: supported by the driver; not tested"))
      #expect(engine.closePort(underlay) == [])

      // veth rejects native mode with fewer RX queues than its peer has TX queues.
      try run("ip link delete left")
      let queues = "numrxqueues 1 numtxqueues 2"
      try run("ip link add left \(queues) type veth peer name right \(queues)")
      request.interfaceIndex = try interfaceIndex("left")
      #expect(throws: EngineFailure.self) { try engine.openPort(request) }
      #expect(try XDPAttachment.ownMode(interfaceIndex: request.interfaceIndex) == nil)
      request.needsNative = false
      try engine.openPort(request)
      #expect(engine.status(of: underlay)?.mode == .generic)
    }
  }
}
