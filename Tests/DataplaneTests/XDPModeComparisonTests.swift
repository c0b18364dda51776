// SPDX-License-Identifier: Apache-2.0

import Testing
import XDP

@testable import Dataplane

/// Tests choosing an XDP mode from self-test results.
@Suite struct XDPModeComparisonTests {
  private let carried = XDPProbeResult(sentCount: 64, arrivedCount: 64)
  private let silent = XDPProbeResult(sentCount: 32, arrivedCount: 0)
  private let refused = XDPProbeResult(refusal: "EOPNOTSUPP: Operation not supported")

  @Test func modeThatCarriesNothingIsNotTaken() {
    #expect(XDPModeComparison(native: carried, generic: silent).choice == .native)
    #expect(XDPModeComparison(native: carried, generic: refused).choice == .native)
    #expect(XDPModeComparison(native: silent, generic: carried).choice == .generic)
    #expect(XDPModeComparison(native: refused, generic: carried).choice == .generic)
    #expect(XDPModeComparison(native: silent, generic: silent).choice == nil)
    #expect(XDPModeComparison(native: refused, generic: refused).choice == nil)
    #expect(XDPModeComparison().choice == nil)
  }

  @Test func onlyTheModeThatWasTriedCanBeTaken() {
    #expect(XDPModeComparison(generic: carried).choice == .generic)
    #expect(XDPModeComparison(native: carried).choice == .native)
    #expect(XDPModeComparison(native: silent).choice == nil)
  }

  @Test func fewFramesMayBeLost() {
    for (arrived, carries) in [(64, true), (60, true), (59, false), (32, false), (0, false)] {
      let findings = XDPProbeResult(sentCount: 64, arrivedCount: arrived)
      #expect(findings.carries == carries, "\(arrived) of 64")
    }
    #expect(!XDPProbeResult().carries)
    #expect(!XDPProbeResult(refusal: "no", sentCount: 64, arrivedCount: 64).carries)
  }

  @Test func reasonTellsWhatWasFoundOfBoth() {
    #expect(
      XDPModeComparison(native: refused, generic: carried).reason(for: .generic, isAskedFor: false)
        == "generic: carried 64 of 64 test frames; native was refused "
        + "(EOPNOTSUPP: Operation not supported)")
    #expect(
      XDPModeComparison(generic: carried).reason(for: .generic, isAskedFor: true)
        == "generic: asked for; carried 64 of 64 test frames")
  }

  @Test func failuresOfAllTriedModesAreNamed() {
    #expect(
      XDPModeComparison(native: refused, generic: silent).failures
        == "native was refused (EOPNOTSUPP: Operation not supported), generic carried 0 of 32")
    #expect(XDPModeComparison(native: silent).failures == "native carried 0 of 32")
  }
}
