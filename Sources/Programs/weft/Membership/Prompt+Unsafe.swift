// SPDX-License-Identifier: Apache-2.0

import Glibc

/// Questions on the terminal.
///
/// Sound: the terminal calls receive pointers to local values. `original` is written only before
/// the signal handler that reads it is installed.
enum Prompt {
  nonisolated(unsafe) private static var original = termios()

  static var isPossible: Bool { isatty(STDIN_FILENO) == 1 }

  /// Whether another line of a paste arrives within 100 ms.
  static var hasInput: Bool {
    var request = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
    return unsafe poll(&request, 1, 100) > 0
  }

  /// Returns false without a terminal.
  static func confirm(_ question: String) -> Bool {
    guard isPossible else { return false }
    StandardError.write("\(question) [y/N]")
    return ["y", "yes"].contains(readLine()?.lowercased() ?? "")
  }

  /// Runs `body` without echo, and then discards unread input, which the shell would execute.
  static func withoutEcho<Value>(_ body: () throws -> Value) rethrows -> Value {
    var settings = termios()
    guard unsafe tcgetattr(STDIN_FILENO, &settings) == 0 else { return try body() }
    unsafe original = settings
    signal(SIGINT) { number in
      Prompt.restore()
      raise(number)
    }
    defer { restore() }
    settings.c_lflag &= ~tcflag_t(ECHO)
    unsafe tcsetattr(STDIN_FILENO, TCSANOW, &settings)
    return try body()
  }

  private static func restore() {
    var settings: termios = unsafe original
    unsafe tcsetattr(STDIN_FILENO, TCSAFLUSH, &settings)
    signal(SIGINT, SIG_DFL)
  }
}
