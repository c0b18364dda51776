// SPDX-License-Identifier: Apache-2.0

import CLinux
import Foundation
import HostNetwork
import Synchronization

/// Where the measuring thread runs.
enum PinnedThread {
  /// Runs `body` on the last core this thread may run on; afterwards it may run where it could.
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

/// Work on one core of a room, beside what else is done, with an outcome to be waited for.
final class PinnedTask<Value: Sendable>: Sendable {
  private let outcome = Mutex<Result<Value, any Error>?>(nil)
  private let isDone = DispatchSemaphore(value: 0)

  /// Begins at once, on any core if none is named; `body` ends by itself.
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

  /// Waits for its end; may be called again.
  func wait() throws -> Value {
    isDone.wait()
    isDone.signal()
    guard let result = outcome.withLock({ $0 }) else {
      throw ScenarioError(.failed, "a task in a network namespace did not finish")
    }
    return try result.get()
  }
}
