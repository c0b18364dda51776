// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Sealing

@Suite struct PageLengthTests {
  /// With pages of 64 KiB four keys have their windows in one, and replays would pass at three.
  @Test(arguments: [(4096, true), (16_384, true), (65_536, false)])
  func windowsAreGivenBackOnlyInPagesOfTheirOwn(pageLength: Int, areGivenBack: Bool) {
    #expect(KeySlot.windowsAreWholePages(of: pageLength) == areGivenBack)
  }

  /// Or `MADV_DONTDUMP` would be rounded.
  @Test func recordsAreWholePagesOfAnyLength() { #expect(KeyTable.recordsLength % 65_536 == 0) }
}
