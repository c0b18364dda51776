// SPDX-License-Identifier: Apache-2.0

import Glibc
import TestSupport
import Testing
import XDP

/// Zero-copy tests that need no NIC; `Tests/VirtualMachine/run nics` covers the rest.
struct ZeroCopyTests {
  @Test(arguments: [
    (EOPNOTSUPP, false, "no zero-copy, EOPNOTSUPP: ", "newer kernel"),
    (EOPNOTSUPP, true, "no zero-copy, EOPNOTSUPP: ", "MTU"),
    (EINVAL, false, "no zero-copy, EINVAL: ", "iommu_platform=on"),
    (EIO, false, "no zero-copy, errno 5: ", "log"),
  ])
  func refusalNamesItsErrnoAndWhatToDo(number: CInt, pieces: Bool, start: String, advice: String) {
    let text = CopyModeReason.refused(queue: 0, number: number, needsMultiBuffer: pieces)
      .description
    #expect(text.hasPrefix(start))
    #expect(text.contains(advice))
  }

  @Test func deferralSetsOnlyWhatIsUnsetAndTakesOnlyThatBack() throws {
    try withFolder([polls: 0, timeout: 50_000]) { directory in
      let deferral = try IRQDeferral(directory)
      #expect(try [directory.number(polls), directory.number(timeout)] == [2, 50_000])
      deferral.end()
      #expect(try [directory.number(polls), directory.number(timeout)] == [0, 50_000])
    }
  }

  @Test func deferralLeavesWhatWasChangedSince() throws {
    try withFolder([polls: 0, timeout: 0]) { directory in
      let deferral = try IRQDeferral(directory)
      try directory.set(polls, to: 100)
      deferral.end()
      #expect(try [directory.number(polls), directory.number(timeout)] == [100, 0])
    }
  }

  @Test func deferralThatFailsLeavesNothingAndSaysWhatToDo() throws {
    try withFolder([polls: 0]) { directory in
      let error = try #require(throws: XDPError.self) { try IRQDeferral(directory) }
      #expect(try directory.number(polls) == 0)
      #expect(IRQDeferral.advice(after: error).contains("200000 to \(timeout) in /sys/class/net/e"))
    }
  }

  private let polls = "napi_defer_hard_irqs"
  private let timeout = "gro_flush_timeout"

  /// Simulates sysfs with ordinary files.
  private func withFolder(
    _ files: [String: UInt64], _ body: (InterfaceSysfs) throws -> Void
  )
    throws
  {
    let path = "/tmp/weft-sysfs-\(uniqueNumber())"
    let made = unsafe mkdir(path, 0o700)
    try #require(made == 0)
    defer {
      for name in files.keys { unsafe unlink("\(path)/\(name)") }
      unsafe rmdir(path)
    }
    let descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC)
    let directory = InterfaceSysfs(interface: "eth0", descriptor: descriptor)
    for (name, value) in files {
      close(unsafe creat("\(path)/\(name)", 0o600))
      try directory.set(name, to: value)
    }
    try body(directory)
  }
}
