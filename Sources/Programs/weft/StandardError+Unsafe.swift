// SPDX-License-Identifier: Apache-2.0

import APICore
import Glibc

/// Writes to standard error with write(2), because loading full Foundation would dominate start-up
/// time.
///
/// Sound: the pointer refers to the array's bytes and is used only during the call.
enum StandardError {
  /// Writes a line with control characters escaped.
  static func write(_ line: String) {
    let bytes = Array("\(TerminalSanitiser.lines(line))\n".utf8)
    _ = unsafe Glibc.write(STDERR_FILENO, bytes, bytes.count)
  }
}
