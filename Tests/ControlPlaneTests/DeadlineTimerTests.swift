// SPDX-License-Identifier: Apache-2.0

@testable import ControlPlane
import Dispatch
import Glibc
import Mesh
import Testing

/// Tests the timer that schedules heartbeats.
@Suite struct DeadlineTimerTests {
  /// Keeps a dispatch queue permanently busy. Accessed only on that queue.
  private final class Rush: @unchecked Sendable {
    let queue = DispatchQueue(label: "rush")
    var timer: DeadlineTimer?
    var firings = 0

    func run(_ left: Int, _ end: CheckedContinuation<Int, Never>) {
      guard left > 0, firings < 3 else {
        timer?.cancel()
        return end.resume(returning: firings)
      }
      queue.async { self.run(left - 1, end) }
      usleep(1000)
      timer?.set(MeshInstant(nanoseconds: 1), now: MeshInstant(nanoseconds: 2))
    }
  }

  @Test func timerThatIsDueFiresOnAQueueThatIsNeverEmpty() async {
    let rush = Rush()
    rush.timer = DeadlineTimer(on: rush.queue) { rush.firings += 1 }
    let firings = await withCheckedContinuation { end in rush.queue.async { rush.run(10_000, end) }
    }
    #expect(firings >= 3)
  }
}
