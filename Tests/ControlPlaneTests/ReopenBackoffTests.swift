// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import ControlPlane
@testable import HostComponents

@Suite struct ReopenBackoffTests {
  /// Returns the backoff delays in seconds when every attempt fails immediately.
  private func pauses(_ count: Int, of pause: inout ReopenBackoff) -> [UInt64] {
    var (now, lengths): (UInt64, [UInt64]) = (1000, [])
    for _ in 0..<count {
      let start = now
      pause.begin(at: now)
      while !pause.isOver(at: now) {
        now += 1
        // An unchanged interface must not reset the backoff.
        pause.record(index: 2, isUp: true)
      }
      lengths.append(now - start)
    }
    return lengths
  }

  private var begun: ReopenBackoff {
    var pause = ReopenBackoff()
    pause.record(index: 2, isUp: true)
    return pause
  }

  @Test func firstTryIsNotHeldUp() {
    #expect(begun.isOver(at: 0))
    #expect(!begun.isRetry)
  }

  @Test func pausesDoubleUpToAMinute() {
    var pause = begun
    #expect(pauses(9, of: &pause) == [1, 2, 4, 8, 16, 32, 60, 60, 60])
    #expect(pause.isRetry)
  }

  @Test func successEndsIt() {
    var pause = begun
    _ = pauses(5, of: &pause)
    pause.recordOpening(of: 2, at: 5000)
    #expect(!pause.isRetry && pause.isOver(at: 5000))
    #expect(pauses(2, of: &pause) == [1, 2])
  }

  /// Opening a port can change the interface in a way that closes the port again.
  @Test func portThatNeverStaysOpenIsOpenedLessAndLessOften() {
    var pause = begun
    var (now, openings): (UInt64, [UInt64]) = (100, [])
    while openings.count < 14 {
      pause.recordOpening(of: 2, at: now)
      openings.append(now)
      now += 1
      pause.recordInterruption(at: now)
      #expect(!pause.isRetry)
      while !pause.isOver(at: now) { now += 1 }
    }
    let gaps = zip(openings.dropFirst(), openings).map { $0 - $1 - 1 }
    #expect(gaps == [0, 0, 0, 0, 0, 1, 2, 4, 8, 16, 32, 60, 60])
    // A port that was stable is reopened immediately.
    pause.recordOpening(of: 2, at: now)
    pause.recordInterruption(at: now + ReopenBackoff.steadySeconds)
    #expect(pause.isOver(at: now + ReopenBackoff.steadySeconds))
  }

  @Test func anotherInterfaceIsTriedAtOnce() {
    for index: Int32? in [3, nil] {
      var pause = begun
      _ = pauses(5, of: &pause)
      pause.begin(at: 5000)
      pause.record(index: index, isUp: true)
      #expect(pause.isOver(at: 5000) && !pause.isRetry)
    }
  }

  @Test func interfaceThatWasDownIsTriedAtOnce() {
    var pause = begun
    _ = pauses(5, of: &pause)
    pause.begin(at: 5000)
    pause.record(index: 2, isUp: true)
    #expect(!pause.isOver(at: 5000))
    pause.record(index: 2, isUp: false)
    pause.record(index: 2, isUp: true)
    #expect(pause.isOver(at: 5000) && !pause.isRetry)
  }
}
