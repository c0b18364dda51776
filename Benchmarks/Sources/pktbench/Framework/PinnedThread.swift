// SPDX-License-Identifier: Apache-2.0

import CLinux
import Foundation
import HostNetwork
import Synchronization
import Workloads

/// CPU pinning for the measuring thread.
enum PinnedThread {
  /// Runs `body` pinned to the last allowed core, then restores the thread's affinity.
  static func onLastCore<Result>(
    _ run: ScenarioRun, for name: String, _ body: () throws -> Result
  ) throws -> Result {
    let machine = try SystemInfo()
    guard let core = machine.cores.last else {
      throw ScenarioError(.unavailable, "there is no core to run on")
    }
    machine.restrict(to: [core])
    defer { machine.restrict(to: machine.cores) }
    run.report("\(name): on core \(core)")
    return try body()
  }
}

/// A background thread in a network namespace, optionally pinned, whose result can be awaited.
final class PinnedTask<Value: Sendable>: Sendable {
  private let outcome = Mutex<Result<Value, any Error>?>(nil)
  private let isDone = DispatchSemaphore(value: 0)

  /// Starts `body` immediately. It cannot be cancelled.
  init(in netns: LabNamespace, core: Int?, _ body: @escaping @Sendable () throws -> Value) {
    Thread.detachNewThread { [self] in
      let result = Result {
        try netns.visit {
          if let core { _ = clinux_pin_thread(UInt32(core)) }
          return try body()
        }
      }
      outcome.withLock { $0 = result }
      isDone.signal()
    }
  }

  /// Blocks until the task finishes. May be called repeatedly.
  func wait() throws -> Value {
    isDone.wait()
    isDone.signal()
    guard let result = outcome.withLock({ $0 }) else {
      throw ScenarioError(.failed, "a task in a network namespace did not finish")
    }
    return try result.get()
  }
}
