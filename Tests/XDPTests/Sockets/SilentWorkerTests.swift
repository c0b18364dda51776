// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Glibc
import Synchronization
import Testing
import XDP

@testable import Dataplane

/// Engine recovery after a worker command times out.
@Suite(.enabled(if: isRoot, rootComment))
struct SilentWorkerTests {
  @Test(.timeLimit(.minutes(5))) func queuesAreKeptUntilTheWorkerAnswers() async throws {
    try await inNewNamespace {
      try makePair()
      // The worker inherits this thread's signal mask, which may block most signals.
      var silencing = sigset_t()
      unsafe sigemptyset(&silencing)
      unsafe sigaddset(&silencing, SIGUSR2)
      unsafe pthread_sigmask(SIG_UNBLOCK, &silencing, nil)
      let memory = try SnapshotMemory(pageCount: 64, entryCountMax: 64)
      let writer = try SnapshotWriter(memory: memory, seed: 1)
      let engine = try Engine(
        options: Engine.Options(cores: [0], idle: .adaptive, frameCount: 1024), snapshot: memory)
      defer { engine.stop() }
      let port = PortRequest(
        port: PortIndex(3), kind: .station, interface: "left",
        interfaceIndex: try interfaceIndex("left"),
        queues: QueueCounts(receive: 1, transmit: 1), frameLengthMax: 1518)

      try silence(engine) {
        #expect(throws: EngineFailure.workerUnresponsive(0)) { try engine.openPort(port) }
        #expect(engine.abandonedCount == 1)
        #expect(throws: EngineFailure.workerUnresponsive(0)) { try engine.openPort(port) }
      }
      try expectRecovery(engine, port)
      #expect(engine.abandonedCount == 0)

      try silence(engine) {
        #expect(engine.closePort(port.port) == [.workerUnresponsive(0)])
        #expect(engine.abandonedCount == 1)
      }
      try expectRecovery(engine, port)
      #expect(engine.abandonedCount == 0)
      try expectDevicesToOutlastTheSilence(engine, port)
      #expect(engine.closePort(port.port) == [])
      #expect(writer.generation > 0)
    }
  }

  /// The second device stands for one whose queues were abandoned before it is closed.
  private func expectDevicesToOutlastTheSilence(_ engine: Engine, _ request: PortRequest) throws {
    let served = try #require(engine.device(of: request.port)).port
    // For each device, the number of queues whose chunks were still kept when it was closed.
    let closings = Mutex<[Int]>([])
    try silence(engine) {
      for port in [served, OpenPort(request, pool: engine.pool)] {
        let failures = port.stop { closings.withLock { $0.append(engine.abandonedCount) } }
        #expect(failures == [.workerUnresponsive(0)])
      }
      #expect(engine.pool.closeAbandoned() == 0)
      #expect(closings.withLock { $0 } == [])
    }
    let hasRecovered = eventually { engine.pool.closeAbandoned() == nil }
    #expect(hasRecovered && engine.abandonedCount == 0)
    #expect(closings.withLock { $0 } == [1, 1])
  }

  /// Reopening succeeds only if the abandoned queues are closed once the worker responds.
  private func expectRecovery(_ engine: Engine, _ port: PortRequest) throws {
    let hasAnswered = eventually { engine.hosts[0].hasAnswered }
    #expect(hasAnswered)
    try engine.openPort(port)
  }

  /// Holds the worker's thread in a signal handler while `body` runs.
  private func silence(_ engine: Engine, _ body: () throws -> Void) throws {
    isHeld.store(true, ordering: .sequentiallyConsistent)
    isSilent.store(false, ordering: .sequentiallyConsistent)
    defer { isHeld.store(false, ordering: .sequentiallyConsistent) }
    signal(SIGUSR2) { _ in
      isSilent.store(true, ordering: .sequentiallyConsistent)
      while isHeld.load(ordering: .sequentiallyConsistent) { usleep(1000) }
    }
    let result = pthread_kill(pthread_t(engine.hosts[0].thread.thread), SIGUSR2)
    guard result == 0 else { throw TestFailure("pthread_kill: \(result)") }
    let hasFallenSilent = eventually { isSilent.load(ordering: .sequentiallyConsistent) }
    guard hasFallenSilent else { throw TestFailure("the signal does not arrive") }
    try body()
  }
}

/// Keeps the worker in the signal handler. Initialised before any signal arrives.
private let isHeld = Atomic<Bool>(false)
private let isSilent = Atomic<Bool>(false)

extension Engine {
  fileprivate var abandonedCount: Int { pool.abandoned.withLock { $0.count } }
}
