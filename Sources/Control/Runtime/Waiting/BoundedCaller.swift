// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Synchronization

/// Makes short calls on files for a thread that must not stall with their disk.
///
/// A stall costs the caller one timeout, and occupies one thread: further calls fail at once until
/// the blocked call has returned.
package final class BoundedCaller: Sendable {
  private final class Call<Value: Sendable>: Sendable {
    let result = Mutex<Value?>(nil)
    let end = DispatchSemaphore(value: 0)
  }

  private let queue = DispatchQueue(label: "weft.files")
  private let milliseconds: Int
  /// The calls that have timed out and not returned.
  private let overdueCount = Atomic<Int>(0)

  package init(milliseconds: Int) { self.milliseconds = milliseconds }

  /// Returns nil if `body` is late, in which case it still runs, or if an earlier call is blocked.
  package func call<Value: Sendable>(_ body: @escaping @Sendable () -> Value) -> Value? {
    guard overdueCount.load(ordering: .relaxed) == 0 else { return nil }
    let call = Call<Value>()
    queue.async {
      let value: Value = body()
      call.result.withLock { $0 = .some(value) }
      call.end.signal()
    }
    if call.end.wait(timeout: .now() + .milliseconds(milliseconds)) == .timedOut {
      overdueCount.add(1, ordering: .relaxed)
      queue.async { self.overdueCount.subtract(1, ordering: .relaxed) }
    }
    return call.result.withLock { $0.take() }
  }
}
