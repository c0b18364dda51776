// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing
import Wire

private func parse(_ bytes: [UInt8]) -> SleeveControlFrame? { SleeveControlFrame(bytes.span) }

private func isControlFrame(_ bytes: [UInt8]) -> Bool {
  SleeveControlFrame.isControlFrame(bytes.span)
}

private func zeros(_ count: Int) -> [UInt8] { [UInt8](repeating: 0, count: count) }

private let golden = zeros(14) + hexadecimal("1122 3344 5566 7788")

@Suite struct SleeveControlFrameTests {
  @Test func goldenHeartbeatIsDecoded() {
    #expect(parse(golden) == .heartbeat(connectionUID: 0x1122_3344_5566_7788))
  }

  @Test func lengthTellsWhichItIs() {
    for length in 0...65_535 {
      let expected: SleeveControlFrame? =
        switch length {
        case ..<14: nil
        case 22: .heartbeat(connectionUID: 0)
        case 60_001: .fragmentationTest
        default: .mtuTest(mtu: UInt16(length - 14))
        }
      // Testing every length is too slow in debug builds.
      guard length < 100 || length > 65_500 || 59_990...60_010 ~= length else { continue }
      #expect(parse(zeros(length)) == expected, "length \(length)")
    }
  }

  @Test func fragmentationTestMustBeZeroToTheEnd() {
    for index in [14, 15, 30_000, 60_000] {
      var frame = zeros(60_001)
      frame[index] = 1
      #expect(parse(frame) == .damagedFragmentationTest, "byte \(index)")
    }
  }

  /// Weave Net also checks only the header.
  @Test func mtuTestMayHaveAnythingBehindItsHeader() {
    #expect(parse(zeros(14) + [1, 2, 3]) == .mtuTest(mtu: 3))
  }

  @Test func everyBitOfTheHeaderMakesItAContainersFrame() {
    for bit in 0..<(14 * 8) {
      var frame = golden
      frame[bit / 8] ^= 1 << (bit % 8)
      #expect(parse(frame) == nil, "bit \(bit)")
      #expect(!isControlFrame(frame), "bit \(bit)")
    }
    #expect(isControlFrame(golden))
    #expect(parse(FrameBuilder().arpRequest()) == nil)
  }

  @Test(arguments: testSeeds(1))
  func randomBytesNeverTrap(seed: UInt64) {
    hammer(seed: seed, golden: golden) { bytes in
      let isControlFrame = bytes.count >= 14 && bytes.prefix(14).allSatisfy { $0 == 0 }
      if (parse(bytes) != nil) != isControlFrame { Issue.record("seed \(seed), \(bytes)") }
    }
  }
}
