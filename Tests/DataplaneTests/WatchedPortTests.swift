// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Glibc
import Tables
import Telemetry
import Testing

@testable import Dataplane
@testable import SimulatedPorts

/// Tests which idle ports a worker moves from busy polling to epoll.
struct WatchedPortTests {
  @Test func portWithAFrameNowAndThenStaysPolled() throws {
    let bench = try WatchedPorts(count: 10)
    let table = bench.channels.ports
    // Stay below 256 iterations, after which the worker would call `settle` itself.
    bench.runIteration(times: 8)
    var now = PortTable.settleTicks
    table.settle(at: now, memory: &bench.worker.io.memory)
    #expect(table.watchedCount == 2 && !bench.isPolled(9))
    for round in 1...3 {
      try bench.arrive(at: 9)
      bench.runIteration(times: 8)
      #expect(bench.isPolled(9) && bench.receivedCount == UInt64(round))
      bench.clear(9)
      table.settle(at: now + 1, memory: &bench.worker.io.memory)
      table.settle(at: now + PortTable.settleTicks - 1, memory: &bench.worker.io.memory)
      #expect(table.watchedCount == (round == 1 ? 1 : 2), "it is too early")
      now += PortTable.settleTicks
      table.settle(at: now, memory: &bench.worker.io.memory)
      #expect(table.watchedCount == 2 && bench.isPolled(9), "another one goes in its place")
    }
  }
}

/// A worker with in-memory ports, each with a pipe in place of its socket descriptor.
private final class WatchedPorts {
  let channels: WorkerResources
  private let snapshots: SnapshotMemory
  private let ports: [WatchedPort]
  var worker: Worker

  init(count: Int) throws {
    snapshots = try SnapshotMemory(pageCount: 64, entryCountMax: 64)
    let writer = try SnapshotWriter(memory: snapshots, seed: 1)
    #expect(writer.generation > 0)
    channels = try WorkerResources(frameCount: 1024)
    let frames = channels.frames
    ports = try (0..<count).map { try WatchedPort(slot: UInt16($0), frames: frames) }
    worker = channels.makeWorker(snapshot: snapshots, index: 0, learnEventFD: -1)
    for port in ports.map(\.memory) {
      channels.ports.fill(
        port.slot, with: port.queue(frameLengthMax: 1514, fillTarget: 8, counters: channels))
      channels.ports.start(port.slot, memory: &worker.io.memory)
    }
  }

  var receivedCount: UInt64 { channels.counters.value(at: WorkerCounter.received.rawValue) }

  func runIteration(times: Int) { for _ in 0..<times { _ = worker.runIteration() } }

  func isPolled(_ slot: Int) -> Bool {
    (0..<channels.ports.polledCount).contains { Int(channels.ports.polledSlot($0)) == slot }
  }

  /// Injects a runt frame and makes the port's descriptor readable.
  func arrive(at slot: Int) throws {
    let bytes = [UInt8](repeating: 0, count: 10)
    let hasArrived = ports[slot].memory.arrive(bytes.span)
    try #require(hasArrived)
    #expect(unsafe write(ports[slot].writeEnd, bytes, 1) == 1)
  }

  /// Drains the port's pipe.
  func clear(_ slot: Int) {
    var byte: UInt8 = 0
    #expect(unsafe read(ports[slot].readEnd, &byte, 1) == 1)
  }
}

private final class WatchedPort {
  let readEnd: CInt
  let writeEnd: CInt
  let memory: MemoryPort

  init(slot: UInt16, frames: MappedMemory) throws {
    var ends: [CInt] = [-1, -1]
    try #require(unsafe pipe(&ends) == 0)
    (readEnd, writeEnd) = (ends[0], ends[1])
    memory = try MemoryPort(
      port: PortIndex(slot), kind: .station, slot: slot, ringCapacity: 64, frames: frames)
    memory.descriptor = readEnd
  }

  deinit {
    close(readEnd)
    close(writeEnd)
  }
}
