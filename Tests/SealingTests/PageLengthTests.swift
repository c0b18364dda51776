// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Sealing

@Suite struct PageLengthTests {
  /// With 64 KiB pages, four keys' replay windows share a page; releasing it for one key would let
  /// replays pass for the other three.
  @Test(arguments: [(4096, true), (16_384, true), (65_536, false)])
  func windowsAreGivenBackOnlyInPagesOfTheirOwn(pageLength: Int, areGivenBack: Bool) {
    #expect(KeySlot.windowsAreWholePages(of: pageLength) == areGivenBack)
  }

  /// Otherwise the `MADV_DONTDUMP` range would be rounded.
  @Test func recordsAreWholePagesOfAnyLength() { #expect(KeyTable.recordsLength % 65_536 == 0) }
}
