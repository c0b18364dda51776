// SPDX-License-Identifier: Apache-2.0

import Testing
import Waiting

@Suite struct WaitQueueTests {
  private actor Counter {
    private let waiters = WaitQueue()
    private var value = 0
    private(set) var checkCount = 0

    func increment() {
      value += 1
      waiters.recheck()
    }

    func wait(for wanted: Int, timeout: Duration? = nil) async -> WaitQueue.Outcome {
      await waiters.wait(timeout: timeout) {
        self.checkCount += 1
        return self.value == wanted
      }
    }
  }

  @Test func aConditionIsCheckedOnceForEachChangeUntilItHolds() async {
    let counter = Counter()
    let task = Task { await counter.wait(for: 2) }
    while await counter.checkCount == 0 { await Task.yield() }
    for _ in 0..<5 { await counter.increment() }
    #expect(await task.value == .done)
    #expect(await counter.checkCount == 3)
  }

  @Test func aTimeoutOrCancellationEndsTheWait() async {
    let counter = Counter()
    #expect(await counter.wait(for: 1, timeout: .zero) == .timedOut)
    let task = Task { await counter.wait(for: 1) }
    task.cancel()
    #expect(await task.value == .cancelled)
    await counter.increment()
    #expect(await counter.checkCount == 2)
  }
}
