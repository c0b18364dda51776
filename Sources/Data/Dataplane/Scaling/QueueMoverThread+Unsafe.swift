// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Synchronization

/// A thread that moves some queues, one after the other, and then ends.
///
/// A move waits for workers, while the supervisor must stay free to find them a core.
///
/// Proof of safety: this object is retained for the thread and released by it. Only the creator
/// uses `thread`, and calls `join` once.
@safe
final class QueueMoverThread: @unchecked Sendable {
  struct Move {
    let port: OpenPort
    let number: UInt32
    let worker: Int
  }

  private let moves: [Move]
  /// The number of queues that have moved, or -1 while the thread is working.
  private let result = Atomic<Int>(-1)
  private var thread: UInt64 = 0

  init(_ moves: [Move]) throws(EngineFailure) {
    self.moves = moves
    let context = unsafe Unmanaged.passRetained(self)
    let result: CInt = unsafe clinux_start_thread(
      "weft-mover", &thread,
      { context in
        guard let context = unsafe context else { return }
        unsafe Unmanaged<QueueMoverThread>.fromOpaque(context).takeRetainedValue().run()
      }, context.toOpaque())
    guard result == 0 else {
      unsafe context.release()
      throw .thread(for: "a move of queues", number: -result)
    }
  }

  var isFinished: Bool { result.load(ordering: .acquiring) >= 0 }

  /// Waits for the thread, and returns the number of queues that have moved.
  func join() -> Int {
    clinux_join_thread(thread)
    return result.load(ordering: .acquiring)
  }

  private func run() {
    // A queue stands still during some of the waits.
    clinux_request_precise_timers()
    result.store(moves.count { $0.port.moveQueue($0.number, to: $0.worker) }, ordering: .releasing)
  }
}
