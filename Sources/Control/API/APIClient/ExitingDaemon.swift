// SPDX-License-Identifier: Apache-2.0

import Glibc
import Posix

/// A weftd that was killed or has crashed. The kernel takes up to seconds to close its sockets, and
/// until then the daemon holds the host's lock and its API socket may accept connections.
package enum ExitingDaemon {
  private static let waitMax: Duration = .seconds(30)
  /// PF_EXITING and PF_SIGNALED of linux/sched.h.
  private static let exitFlags: UInt64 = 0x404

  /// Returns once no such process is visible, or after 30 s.
  ///
  /// Its network namespace cannot be checked, because a process leaves that before its files close.
  package static func awaitEnd() {
    func remains(_ process: String) -> Bool {
      Files.text("/proc/\(process)/stat", limit: 4096).map(isExiting(stat:)) == true
    }
    let deadline: ContinuousClock.Instant = .now + waitMax
    let processes: [String] = Files.entries(of: "/proc").filter { Int32($0) != nil && remains($0) }
    while processes.contains(where: remains), .now < deadline { usleep(5000) }
  }

  /// Reads the contents of /proc/PID/stat, as proc_pid_stat(5) describes them.
  package static func isExiting(stat: String) -> Bool {
    let fields: [Substring] = stat.split(separator: " ")
    guard fields.count > 30, fields[1] == "(weftd)", let flags = UInt64(fields[8]),
      let pendingSignals = UInt64(fields[30])
    else { return false }
    // The last thread closes the files.
    let hasEnded: Bool = fields[2] == "Z" && fields[19] == "1"
    return !hasEnded && (flags & exitFlags != 0 || pendingSignals & 1 << (SIGKILL - 1) != 0)
  }
}
