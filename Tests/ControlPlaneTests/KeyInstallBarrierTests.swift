// SPDX-License-Identifier: Apache-2.0

import Mesh
import Testing

@testable import ControlPlane
@testable import MeshComponents

@Suite struct KeyInstallBarrierTests {
  private static func at(_ seconds: Int) -> MeshInstant {
    MeshInstant(nanoseconds: 0).advanced(by: .seconds(seconds))
  }

  private static func isLate(_ state: KeyInstallBarrier.State) -> Bool {
    if case .late = state { true } else { false }
  }

  @Test func isOverWhenEveryWorkerHasReadTheKeys() {
    var wait = KeyInstallBarrier()
    wait.begin()
    let isNew = wait.publish(7, now: Self.at(0))
    #expect(isNew)
    #expect(wait.state(oldestRead: 6, areSPIsInstalled: true, now: Self.at(1)) == .waiting)
    #expect(wait.state(oldestRead: 7, areSPIsInstalled: false, now: Self.at(1)) == .waiting)
    #expect(wait.state(oldestRead: 7, areSPIsInstalled: true, now: Self.at(1)) == .over)
    #expect(wait.state(oldestRead: 9, areSPIsInstalled: true, now: Self.at(99)) == .over)
  }

  @Test func hasNoEndBeforeKeysArePublished() {
    var wait = KeyInstallBarrier()
    #expect(wait.state(oldestRead: 9, areSPIsInstalled: true, now: Self.at(999)) == .waiting)
    _ = wait.publish(10, now: Self.at(999))
    #expect(wait.state(oldestRead: 9, areSPIsInstalled: true, now: Self.at(1003)) == .waiting)
  }

  @Test(arguments: [true, false])
  func lastsFiveSecondsForWhoeverIsSilent(areSPIsInstalled: Bool) {
    var wait = KeyInstallBarrier()
    _ = wait.publish(7, now: Self.at(10))
    let oldest: UInt64 = areSPIsInstalled ? 6 : 7
    func state(_ seconds: Int) -> KeyInstallBarrier.State {
      wait.state(oldestRead: oldest, areSPIsInstalled: areSPIsInstalled, now: Self.at(seconds))
    }
    #expect(state(14) == .waiting && Self.isLate(state(15)))
  }

  /// New keys must not extend the deadline, or many rekeying neighbours could stall each other.
  @Test func furtherKeysAreWaitedForButNotLonger() {
    var wait = KeyInstallBarrier()
    _ = wait.publish(7, now: Self.at(0))
    wait.begin()
    #expect(wait.state(oldestRead: 7, areSPIsInstalled: true, now: Self.at(3)) == .waiting)
    let news = [wait.publish(9, now: Self.at(3)), wait.publish(10, now: Self.at(3))]
    #expect(news == [true, false])
    #expect(wait.state(oldestRead: 8, areSPIsInstalled: true, now: Self.at(4)) == .waiting)
    #expect(wait.state(oldestRead: 9, areSPIsInstalled: true, now: Self.at(4)) == .over)
    #expect(Self.isLate(wait.state(oldestRead: 8, areSPIsInstalled: true, now: Self.at(5))))
  }
}
