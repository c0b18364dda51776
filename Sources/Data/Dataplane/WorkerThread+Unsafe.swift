// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc
internal import Synchronization

/// A worker on a thread of its own, pinned to its core.
///
/// Proof of safety: the box is retained for the thread and released by it; between start and join
/// only the thread touches the worker, and otherwise only the holder of its handle's command lock;
/// `join` happens once.
@safe
final class WorkerThread: @unchecked Sendable {
  private let box: Box
  /// The `pthread_t`.
  private(set) var thread: UInt64 = 0
  /// The kernel ID, or -1 before the start and after the join.
  private let identifier = Atomic<CInt>(-1)

  private final class Box {
    var worker: Worker
    var policy: WaitPolicy

    init(worker: consuming Worker, options: Engine.Options) {
      self.worker = worker
      policy = WaitPolicy(mode: options.idle, hasCPUQuota: options.hasCPUQuota)
    }
  }

  init(
    worker: consuming Worker, core: Int, options: Engine.Options, commandEvent: CInt
  ) throws(EngineFailure) {
    worker.reader.goOffline()
    let failure: CInt = worker.io.ports.watch(commandEvent: commandEvent)
    guard failure == 0 else { throw .thread(core: core, number: -failure) }
    box = Box(worker: worker, options: options)
  }

  /// Starts the thread, once. Throws if it cannot be created or pinned.
  func start(on core: UInt32) throws(EngineFailure) {
    let context = unsafe Unmanaged.passRetained(box).toOpaque()
    let result = unsafe clinux_start_pinned_thread(
      core, "weft-worker-\(core)", &thread,
      { context in
        guard let context = unsafe context else { return }
        let box = unsafe Unmanaged<Box>.fromOpaque(context).takeRetainedValue()
        WorkerThread.run(box)
      }, context)
    guard result == 0 else {
      unsafe Unmanaged<Box>.fromOpaque(context).release()
      throw .thread(core: Int(core), number: -result)
    }
    identifier.store(clinux_identifier_of_thread(thread), ordering: .releasing)
  }

  var isRunning: Bool { kernelThread.identifier > 0 }
  var kernelThread: KernelThread { KernelThread(identifier: identifier.load(ordering: .acquiring)) }

  func join() {
    clinux_join_thread(thread)
    identifier.store(-1, ordering: .releasing)
  }

  /// Executes the worker's commands on the caller's thread. The worker must not be running.
  func takeCommands() { box.worker.takeCommands() }

  private static func run(_ box: Box) { box.worker.run(by: &box.policy) }
}

/// Signals an eventfd.
func signal(_ event: CInt) { clinux_event_signal(event) }
