// SPDX-License-Identifier: Apache-2.0

import Testing
import XDP

@testable import Dataplane

/// Which mode follows from what test frames have shown.
@Suite struct ModeComparisonTests {
  private let carried = ModeFindings(sentCount: 64, arrivedCount: 64)
  private let silent = ModeFindings(sentCount: 32, arrivedCount: 0)
  private let refused = ModeFindings(refusal: "EOPNOTSUPP: Operation not supported")

  @Test func modeThatCarriesNothingIsNotTaken() {
    #expect(ModeComparison(native: carried, generic: silent).choice == .native)
    #expect(ModeComparison(native: carried, generic: refused).choice == .native)
    #expect(ModeComparison(native: silent, generic: carried).choice == .generic)
    #expect(ModeComparison(native: refused, generic: carried).choice == .generic)
    #expect(ModeComparison(native: silent, generic: silent).choice == nil)
    #expect(ModeComparison(native: refused, generic: refused).choice == nil)
    #expect(ModeComparison().choice == nil)
  }

  @Test func onlyTheModeThatWasTriedCanBeTaken() {
    #expect(ModeComparison(generic: carried).choice == .generic)
    #expect(ModeComparison(native: carried).choice == .native)
    #expect(ModeComparison(native: silent).choice == nil)
  }

  @Test func fewFramesMayBeLost() {
    for (arrived, carries) in [(64, true), (60, true), (59, false), (32, false), (0, false)] {
      let findings = ModeFindings(sentCount: 64, arrivedCount: arrived)
      #expect(findings.carries == carries, "\(arrived) of 64")
    }
    #expect(!ModeFindings().carries)
    #expect(!ModeFindings(refusal: "no", sentCount: 64, arrivedCount: 64).carries)
  }

  @Test func reasonTellsWhatWasFoundOfBoth() {
    #expect(
      ModeComparison(native: refused, generic: carried).reason(for: .generic, isAskedFor: false)
        == "generic: carried 64 of 64 test frames; native was refused "
        + "(EOPNOTSUPP: Operation not supported)")
    #expect(
      ModeComparison(generic: carried).reason(for: .generic, isAskedFor: true)
        == "generic: asked for; carried 64 of 64 test frames")
  }

  @Test func failuresOfAllTriedModesAreNamed() {
    #expect(
      ModeComparison(native: refused, generic: silent).failures
        == "native was refused (EOPNOTSUPP: Operation not supported), generic carried 0 of 32")
    #expect(ModeComparison(native: silent).failures == "native carried 0 of 32")
  }
}
