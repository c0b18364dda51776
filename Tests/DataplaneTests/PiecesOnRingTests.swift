// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Tables
import Telemetry
import Testing
import XDP

@testable import Dataplane
@testable import SimulatedPorts

/// Tests how `AFXDPQueue` assembles multi-buffer descriptors, including layouts that current
/// kernels never produce.
struct PiecesOnRingTests {
  @Test func unfinishedFrameWaitsOnTheRing() throws {
    let bench = try Bench()
    bench.give([(256, 60, false), (256, 3840, true)])
    #expect(bench.receive() == [Frame(address: 256, length: 60)])
    #expect(bench.receive().isEmpty)
    bench.give([(256, 3840, true), (256, 1, false)])
    let frames = bench.receive()
    #expect(frames == [Frame(address: 4096 + 256, length: 7681)])
    bench.expectWhole(frames[0])
    bench.expectEnd(broken: 0)
  }

  @Test func batchEndsBeforeAFrameThatIsNotAllOfIt() throws {
    let bench = try Bench()
    bench.give([(Int, Int, Bool)](repeating: (256, 100, false), count: 60))
    bench.give([(256, 3840, true), (256, 3840, true), (256, 3840, true), (256, 3840, true)])
    bench.give([(256, 77, false), (256, 100, false)])
    #expect(bench.receive().count == 60)
    let frames = bench.receive()
    #expect(frames.map(\.length) == [4 * 3840 + 77, 100])
    bench.expectWhole(frames[0])
    bench.expectEnd(broken: 0)
  }

  @Test(arguments: [
    [(256, 3000, true), (256, 500, false)],  // the head does not fill its chunk
    [(300, 3796, true), (256, 500, false)],  // the head has extra headroom
    [(256, 3840, true), (300, 500, false)],  // a buffer has extra headroom
    [(256, 3840, true), (256, 2000, true), (256, 500, false)],  // a buffer is not full
    [(256, 3840, true), (256, 0, false)],  // the last buffer is empty
    [(0, 4096, true), (0, 4096, true), (0, 9, false)],  // no headroom
  ])
  func piecesCutInAnotherWayAreGathered(pieces: [(Int, Int, Bool)]) throws {
    let bench = try Bench()
    bench.give([(256, 60, false)] + pieces + [(256, 61, false)])
    let frames = bench.receive()
    #expect(frames.map { Int($0.length) } == [60, pieces.reduce(0) { $0 + $1.1 }, 61])
    bench.expectWhole(frames[1])
    bench.expectEnd(broken: 0)
  }

  @Test func piecesThatMakeNoFrameAreCountedAsOneFrameAndGivenBack() throws {
    let bench = try Bench()
    // Longer than 18 full buffers.
    bench.give([(Int, Int, Bool)](repeating: (256, 3840, true), count: 18) + [(256, 9, false)])
    bench.give([(256, 60, false)])
    #expect(bench.receive().map(\.length) == [60])
    bench.expectEnd(broken: 1)
    // No chunk for a copy.
    bench.give([(256, 100, true), (256, 100, false)])
    while bench.memory.take() != nil {}
    #expect(bench.receive().isEmpty)
    #expect(bench.takeBroken() == 1 && bench.memory.freeCount == 2)
  }

  @Test func frameWithoutEndIsGivenBackAsItComes() throws {
    let bench = try Bench()
    bench.give([(256, 60, false)])
    for _ in 0..<100 { bench.give([(256, 3840, true)]) }
    #expect(bench.receive().count == 1)
    for _ in 0..<3 { #expect(bench.receive().isEmpty) }
    bench.give([(256, 3840, true), (256, 3, false), (256, 61, false)])
    #expect(bench.receive().map(\.length) == [61])
    bench.expectEnd(broken: 1)
  }

  @Test func pieceOutsideTheMemoryCostsItsFrameAndNoOther() throws {
    let bench = try Bench()
    bench.give([(256, 3840, true)])
    bench.giveOutside(isContinued: false)
    bench.give([(256, 62, false)])
    #expect(bench.receive().map(\.length) == [62])
    bench.expectEnd(broken: 1)
  }
}

/// An `AFXDPQueue` on in-memory rings, with the test acting as the kernel.
private final class Bench {
  var memory: FrameMemory
  private var queue: AFXDPQueue
  private let channels: WorkerResources
  private let rings: SimulatedXDPRings
  private var kernel: KernelSideXDPRings
  private var nextChunk = 0
  private var received: [Frame] = []
  private static let chunkCount = 256

  init() throws {
    let channels = try WorkerResources(frameCount: Bench.chunkCount)
    let rings = try SimulatedXDPRings(capacity: 256)
    self.channels = channels
    self.rings = rings
    memory = FrameMemory(memory: channels.frames)
    kernel = rings.kernelHalf()
    queue = AFXDPQueue(
      rings: rings.socketHalf(), descriptor: -1, kind: .station, frameLengthMax: Frame.lengthMax,
      fillTarget: 0)
  }

  /// Returns and resets the `piecesMissing` drop counter.
  func takeBroken() -> Int {
    let index = WorkerCounter.index(of: .piecesMissing)
    defer { channels.counters.set(0, at: index) }
    return Int(channels.counters.value(at: index))
  }

  /// Enqueues RX descriptors as (offset, length, continued). Buffers are filled with their chunk
  /// index.
  func give(_ pieces: [(Int, Int, Bool)]) {
    for (start, length, isContinued) in pieces {
      guard let chunk = memory.take() else {
        Issue.record("no chunk is left")
        return
      }
      let bytes = [UInt8](repeating: UInt8(chunk / 4096), count: length)
      var target = memory.mutableBytes(at: chunk + UInt32(start), length: length)
      for index in 0..<length { target[index] = bytes[index] }
      append(UInt64(chunk) + UInt64(start), length, isContinued)
    }
  }

  func giveOutside(isContinued: Bool) { append(1 << 40, 100, isContinued) }

  private func append(_ address: UInt64, _ length: Int, _ isContinued: Bool) {
    let exists = kernel.receive.append(
      XDPDescriptor(address: address, length: UInt32(length), isContinued: isContinued))
    #expect(exists)
    kernel.receive.publish()
  }

  func receive() -> [Frame] {
    var batch = Batch()
    let losses = DriverDropCounter(worker: channels.counters, port: channels.portCounters(slot: 0))
    _ = queue.receive(into: &batch, memory: &memory, losses: losses)
    let frames = batch.rows.map { batch.frames[$0] }
    received += frames
    return frames
  }

  /// Checks that the frame's buffers were assembled in order.
  func expectWhole(_ frame: Frame) {
    var bytes = [UInt8](repeating: 0, count: Int(frame.length))
    var span = bytes.mutableSpan
    memory.read(frame, from: 0, into: &span)
    #expect(bytes == bytes.sorted(), "pieces were given in the order of their chunks")
    #expect(Set(bytes).count > 1 || bytes.count <= 4096)
  }

  /// Frees the received frames and checks that no chunk leaked and `broken` frames were dropped.
  func expectEnd(broken: Int) {
    for frame in received { memory.give(frame) }
    received = []
    #expect(memory.freeCount == Bench.chunkCount)
    #expect(takeBroken() == broken)
  }
}
