// SPDX-License-Identifier: Apache-2.0

import APIClient
import Testing

@Suite struct ExitingDaemonTests {
  private func isExiting(
    _ name: String = "weftd", state: String = "S", flags: Int = 0x40_0100, threads: Int = 9,
    pending: Int = 0
  ) -> Bool {
    ExitingDaemon.isExiting(
      stat: "162 (\(name)) \(state) 1 162 162 0 -1 \(flags) 5 0 0 0 7 3 0 0 20 0 \(threads) 0 77 "
        + "4096 100 18446744073709551615 1 1 1 0 0 \(pending) 1 4096 0 0 0 0 17 1 0 0 0 0 0\n")
  }

  @Test func aDaemonIsExitingFromTheFatalSignalUntilItsLastThreadEnds() {
    #expect(!isExiting() && !isExiting(pending: 1))
    #expect(isExiting(pending: 256))
    #expect(isExiting(state: "R", flags: 0x40_0500))
    #expect(isExiting(state: "D", flags: 0x40_0104, threads: 1))
    #expect(isExiting(state: "Z", flags: 0x40_0504, threads: 2))
    #expect(!isExiting(state: "Z", flags: 0x40_0504, threads: 1))
    #expect(!isExiting("dockerd", pending: 256) && !ExitingDaemon.isExiting(stat: "1 (weftd) S"))
  }
}
