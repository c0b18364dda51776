// SPDX-License-Identifier: Apache-2.0

import IPAM
import Inet
import Mesh
import Store
import Testing

@testable import ControlPlane
@testable import IPAMComponents

@Suite struct AllocatorWriteBarrierTests {
  private let change = StoreChange.released(IPv4Address(bits: 1))
  private let now = MeshInstant(nanoseconds: 1)

  private func texts(_ deferredEffects: [AllocatorWriteBarrier.DeferredEffect]) -> [String] {
    deferredEffects.map { deed in
      switch deed {
      case .sendGossip(let payload, _, _): String(decoding: payload, as: UTF8.self)
      case .answer(let number, _): "\(number)"
      }
    }
  }

  private func say(_ text: String) -> AllocatorWriteBarrier.DeferredEffect {
    .sendGossip(Array(text.utf8), on: RingGossip.channel, to: .everybody)
  }

  @Test func whatFollowsFromNothingIsDoneAtOnce() {
    var pendingWrites = AllocatorWriteBarrier()
    pendingWrites.add(say("a"))
    #expect(texts(pendingWrites.takeDeferredEffects()) == ["a"])
    #expect(pendingWrites.takeChanges() == nil)
  }

  @Test func whatFollowsFromAChangeWaitsUntilThatIsDurable() {
    var pendingWrites = AllocatorWriteBarrier()
    pendingWrites.add(change)
    pendingWrites.add(say("a"))
    #expect(pendingWrites.takeDeferredEffects().isEmpty)
    #expect(pendingWrites.takeChanges() == [change])
    pendingWrites.add(say("b"))
    #expect(pendingWrites.takeDeferredEffects().isEmpty, "b may tell of the change as well")
    pendingWrites.recordSaved(nil, at: now)
    #expect(texts(pendingWrites.takeDeferredEffects()) == ["a", "b"])
  }

  @Test func whatComesWhileSomethingIsWrittenIsTheNextTransaction() {
    var pendingWrites = AllocatorWriteBarrier()
    pendingWrites.add(change)
    pendingWrites.add(say("a"))
    _ = pendingWrites.takeChanges()
    for text in ["b", "c"] {
      pendingWrites.add(change)
      pendingWrites.add(say(text))
    }
    #expect(pendingWrites.takeChanges() == nil, "one at a time")
    pendingWrites.recordSaved(nil, at: now)
    #expect(texts(pendingWrites.takeDeferredEffects()) == ["a"])
    #expect(pendingWrites.takeChanges()?.count == 2)
    pendingWrites.recordSaved(nil, at: now)
    #expect(texts(pendingWrites.takeDeferredEffects()) == ["b", "c"])
  }

  @Test func storeThatFailsLosesNothingAndIsTriedAgain() {
    var pendingWrites = AllocatorWriteBarrier()
    pendingWrites.add(change)
    pendingWrites.add(say("a"))
    _ = pendingWrites.takeChanges()
    pendingWrites.add(change)
    pendingWrites.recordSaved("the disk is full", at: now)
    #expect(pendingWrites.problem == "the disk is full")
    #expect(pendingWrites.takeDeferredEffects().isEmpty && pendingWrites.takeChanges() == nil)
    pendingWrites.tryAgain(at: now.advanced(by: .seconds(4)))
    #expect(pendingWrites.takeChanges() == nil, "not at once")
    pendingWrites.tryAgain(at: now.advanced(by: .seconds(5)))
    #expect(pendingWrites.takeChanges()?.count == 2)
    pendingWrites.recordSaved(nil, at: now)
    #expect(texts(pendingWrites.takeDeferredEffects()) == ["a"] && pendingWrites.problem == nil)
  }

  @Test func answerThatNobodySawCanBeTakenBack() throws {
    let address = try #require(IPv4Prefix("10.32.0.1/12"))
    for isWriting in [false, true] {
      var pendingWrites = AllocatorWriteBarrier()
      pendingWrites.add(change)
      pendingWrites.add(.answer(7, .success(address)))
      if isWriting { _ = pendingWrites.takeChanges() }
      #expect(pendingWrites.withdraw(8) == nil)
      #expect(pendingWrites.withdraw(7) == address)
      #expect(pendingWrites.withdraw(7) == nil)
    }
  }
}
