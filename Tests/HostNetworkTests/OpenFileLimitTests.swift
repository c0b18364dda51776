// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Testing

@Suite struct OpenFileLimitTests {
  @Test func limitIsRaisedOnceAndStays() {
    let raised = SystemInfo.raiseOpenFileLimit()
    #expect(raised >= 1024)
    #expect(SystemInfo.raiseOpenFileLimit() == raised)
  }
}
