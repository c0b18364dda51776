// SPDX-License-Identifier: Apache-2.0

import Dispatch
import Node
import Synchronization
import Testing

@Suite struct LogQueueTests {
  @Test func aStalledLogBlocksNobodyAndCountsWhatItDrops() {
    let written = Mutex<[String]>([])
    let hasStalled = DispatchSemaphore(value: 0)
    let hasRecovered = DispatchSemaphore(value: 0)
    let log = LogQueue(sizeMax: 6) { line in
      if line == "first\n" {
        hasStalled.signal()
        _ = hasRecovered.wait(timeout: .now() + 60)
      }
      written.withLock { $0.append(line) }
    }
    log.append("first\n")
    #expect(hasStalled.wait(timeout: .now() + 60) == .success)
    for number in 0..<100 { log.append("\(number)\n") }
    log.flush(seconds: 0)
    #expect(written.withLock { $0 }.isEmpty)
    hasRecovered.signal()
    log.flush(seconds: 60)
    log.append("last\n")
    log.flush(seconds: 60)
    let lines = written.withLock { $0 }
    #expect(lines.filter { !$0.contains("dropped") } == ["first\n", "0\n", "1\n", "2\n", "last\n"])
    #expect(lines.dropLast().last?.hasSuffix(" count=97\n") == true)
  }
}
