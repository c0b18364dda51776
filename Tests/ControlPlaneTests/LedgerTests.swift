// SPDX-License-Identifier: Apache-2.0

import IPAM
import Inet
import Mesh
import Store
import Testing

@testable import ControlPlane
@testable import MeshControl

@Suite struct LedgerTests {
  private let change = StoreChange.released(IPv4Address(bits: 1))
  private let now = MeshInstant(nanoseconds: 1)

  private func texts(_ deeds: [Ledger.Deed]) -> [String] {
    deeds.map { deed in
      switch deed {
      case .say(let payload, _): String(decoding: payload, as: UTF8.self)
      case .answer(let number, _): "\(number)"
      }
    }
  }

  private func say(_ text: String) -> Ledger.Deed { .say(Array(text.utf8), to: .everybody) }

  @Test func whatFollowsFromNothingIsDoneAtOnce() {
    var ledger = Ledger()
    ledger.add(say("a"))
    #expect(texts(ledger.takeDeeds()) == ["a"])
    #expect(ledger.takeChanges() == nil)
  }

  @Test func whatFollowsFromAChangeWaitsUntilThatIsDurable() {
    var ledger = Ledger()
    ledger.add(change)
    ledger.add(say("a"))
    #expect(!ledger.hasDeeds)
    #expect(ledger.takeChanges() == [change])
    ledger.add(say("b"))
    #expect(!ledger.hasDeeds, "b may tell of the change as well")
    ledger.noteSaved(nil, at: now)
    #expect(texts(ledger.takeDeeds()) == ["a", "b"])
  }

  @Test func whatComesWhileSomethingIsWrittenIsTheNextTransaction() {
    var ledger = Ledger()
    ledger.add(change)
    ledger.add(say("a"))
    _ = ledger.takeChanges()
    for text in ["b", "c"] {
      ledger.add(change)
      ledger.add(say(text))
    }
    #expect(ledger.takeChanges() == nil, "one at a time")
    ledger.noteSaved(nil, at: now)
    #expect(texts(ledger.takeDeeds()) == ["a"])
    #expect(ledger.takeChanges()?.count == 2)
    ledger.noteSaved(nil, at: now)
    #expect(texts(ledger.takeDeeds()) == ["b", "c"])
  }

  @Test func storeThatFailsLosesNothingAndIsTriedAgain() {
    var ledger = Ledger()
    ledger.add(change)
    ledger.add(say("a"))
    _ = ledger.takeChanges()
    ledger.add(change)
    ledger.noteSaved("the disk is full", at: now)
    #expect(ledger.problem == "the disk is full")
    #expect(!ledger.hasDeeds && ledger.takeChanges() == nil)
    ledger.tryAgain(at: now.advanced(by: .seconds(4)))
    #expect(ledger.takeChanges() == nil, "not at once")
    ledger.tryAgain(at: now.advanced(by: .seconds(5)))
    #expect(ledger.takeChanges()?.count == 2)
    ledger.noteSaved(nil, at: now)
    #expect(texts(ledger.takeDeeds()) == ["a"] && ledger.problem == nil)
  }

  @Test func answerThatNobodySawCanBeTakenBack() throws {
    let address = try #require(IPv4Prefix("10.32.0.1/12"))
    for isWriting in [false, true] {
      var ledger = Ledger()
      ledger.add(change)
      ledger.add(.answer(7, .success(address)))
      if isWriting { _ = ledger.takeChanges() }
      #expect(ledger.withdraw(8) == nil)
      #expect(ledger.withdraw(7) == address)
      #expect(ledger.withdraw(7) == nil)
    }
  }
}
