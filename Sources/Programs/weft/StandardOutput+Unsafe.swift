// SPDX-License-Identifier: Apache-2.0

import APICore
import Glibc

/// Shadows `Swift.print` throughout `weft` to escape terminal control characters.
func print(_ text: String, terminator: String = "\n") {
  Swift.print(TerminalSanitiser.lines(text), terminator: terminator)
}

/// Helpers for standard output.
///
/// Sound: `poll` receives a local value that outlives the call.
enum StandardOutput {
  /// Output for people may differ from the lines and columns that scripts rely on.
  static var isTerminal: Bool { isatty(STDOUT_FILENO) == 1 }

  static func flush() { fflush(nil) }

  /// Exits as if by SIGPIPE if the pipe's reader has closed, as after `grep -q`.
  static func exitIfPipeClosed() {
    var output = pollfd(fd: STDOUT_FILENO, events: 0, revents: 0)
    guard unsafe poll(&output, 1, 0) == 1, output.revents & Int16(POLLERR) != 0 else { return }
    exit(128 + SIGPIPE)
  }
}
