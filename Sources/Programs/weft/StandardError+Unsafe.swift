// SPDX-License-Identifier: Apache-2.0

import Glibc
import Reports

/// Where errors are told.
///
/// By the kernel's call, as Foundation's way to it takes longer to load than all the rest of the
/// program. Sound: the pointer is to the array's bytes and lives for the call.
enum StandardError {
  /// Writes a line, in which nothing steers the terminal.
  static func write(_ line: String) {
    let bytes = Array("\(TerminalSanitiser.lines(line))\n".utf8)
    _ = unsafe Glibc.write(STDERR_FILENO, bytes, bytes.count)
  }
}
