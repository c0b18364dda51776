// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import ControlPlane
@testable import HostControl

@Suite struct ReopenBackoffTests {
  /// The seconds of each pause, if each try fails the moment it is made.
  private func pauses(_ count: Int, of pause: inout ReopenBackoff) -> [UInt64] {
    var (now, lengths): (UInt64, [UInt64]) = (1000, [])
    for _ in 0..<count {
      let start = now
      pause.begin(at: now)
      while !pause.isOver(at: now) {
        now += 1
        // Looking at the same interface again changes nothing.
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

  /// What opening changes about an interface can be the reason to close it.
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
    // One that lasted is opened again at once.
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
