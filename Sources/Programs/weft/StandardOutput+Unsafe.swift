// SPDX-License-Identifier: Apache-2.0

import Glibc
import Reports

/// Prints what cannot steer the terminal; throughout `weft` it hides the standard library's.
func print(_ text: String, terminator: String = "\n") {
  Swift.print(TerminalSanitiser.lines(text), terminator: terminator)
}

/// Where answers are printed.
///
/// Sound: the kernel gets a value that lives for the call.
enum StandardOutput {
  /// Hands on what has been printed.
  static func flush() { fflush(nil) }

  /// Ends the program as its first line would if nobody reads any more, as after `grep -q`.
  static func endIfAbandoned() {
    var output = pollfd(fd: STDOUT_FILENO, events: 0, revents: 0)
    guard unsafe poll(&output, 1, 0) == 1, output.revents & Int16(POLLERR) != 0 else { return }
    exit(128 + SIGPIPE)
  }
}
