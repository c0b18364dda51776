// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Node

@Suite struct OpenFileTests {
  @Test func limitThatIsTooLowIsNamedBeforeAnythingIsTouched() {
    let shortage = Daemon.openFileLimitError(limit: 50, workers: 1, cores: 2)
    #expect(
      shortage == "only 50 files may be open at once, and this host needs 60 before the first"
        + " container; raise the limit (LimitNOFILE= in its unit, ulimit -n)")
  }

  @Test(arguments: [(1, 2), (4, 8), (32, 64)])
  func usualLimitSuffices(workers: Int, cores: Int) {
    #expect(Daemon.openFileLimitError(limit: 1024, workers: workers, cores: cores) == nil)
  }
}
