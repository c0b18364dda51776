// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Foundation
import Glibc
import Testing

@testable import Dataplane

/// Tests the number of workers and their core assignment.
struct EngineStartTests {
  private func engine(cores: [Int]) throws -> Engine {
    let memory = try SnapshotMemory(pageCount: 64, entryCountMax: 64)
    let writer = try SnapshotWriter(memory: memory, seed: 1)
    #expect(writer.generation > 0)
    return try Engine(
      options: Engine.Options(cores: cores, idle: .adaptive, frameCount: 1024), snapshot: memory)
  }

  @Test func batchOfAPreemptedWorkerCountsAsHeld() throws {
    let resources = try WorkerResources(frameCount: 1024)
    defer { withExtendedLifetime(resources) {} }
    resources.counters.add(64, .received)
    resources.counters.add(20, .sent)
    let account = FrameAccounting(values: Engine.countersWithinBatch(resources.counters))
    #expect(account.isBalanced && account.held == 44)
  }

  @Test func asManyWorkersStartAsReadSnapshots() throws {
    let engine = try engine(cores: Array(repeating: 0, count: Engine.workerCountMax))
    #expect(engine.workerCount == 63)
    for host in engine.hosts { try host.command(WorkerCommand(.stopTrace)) }
    #expect(engine.stop().isEmpty)
  }

  /// The engine is released without `stop` when a later startup step fails.
  @Test func engineThatNobodyHoldsEndsItsWorkers() async {
    await #expect(processExitsWith: .success) {
      let memory = try SnapshotMemory(pageCount: 64, entryCountMax: 64)
      let writer = try SnapshotWriter(memory: memory, seed: 1)
      let options = Engine.Options(cores: [0, 0], idle: .adaptive, frameCount: 1024)
      for _ in 0..<10 { _ = try Engine(options: options, snapshot: memory) }
      let threads = try FileManager.default.contentsOfDirectory(atPath: "/proc/self/task")
      let names = threads.map { thread in
        try? String(contentsOfFile: "/proc/self/task/\(thread)/comm", encoding: .utf8)
      }
      #expect(writer.generation > 0 && !names.contains { $0?.hasPrefix("weft-worker") == true })
    }
  }

  @Test(arguments: [0, 64, 1024]) func otherNumbersOfWorkersAreRefused(count: Int) {
    #expect(throws: EngineFailure.workerCount(count)) {
      try engine(cores: Array(repeating: 0, count: count))
    }
    #expect(
      EngineFailure.workerCount(count).description
        == "invalid worker count \(count); list 1 to 63 cores under [workers] cores")
  }

  @Test(arguments: [1023, 5000]) func coreThatIsNotThereIsRefused(missing: Int) {
    #expect(throws: EngineFailure.thread(core: missing, number: EINVAL)) {
      try engine(cores: [0, missing])
    }
    #expect(
      EngineFailure.thread(core: missing, number: EINVAL).description.hasSuffix(
        "Invalid argument; give cores under [workers] cores that weftd may run on"))
  }
}
