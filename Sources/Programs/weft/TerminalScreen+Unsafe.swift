// SPDX-License-Identifier: Apache-2.0

import Glibc
import Reports

/// The whole terminal, for as long as the value lives; or plain output where there is none.
///
/// Sound: each pointer is to a local value and lives for one call.
struct TerminalScreen: ~Copyable {
  /// How the terminal was; nil if it is not taken.
  private let former: termios?

  /// Takes the terminal, if there is one and that `isWanted`.
  init(isWanted: Bool) {
    var mode = termios()
    let isTerminal = unsafe isatty(STDOUT_FILENO) == 1 && tcgetattr(STDIN_FILENO, &mode) == 0
    former = isWanted && isTerminal ? mode : nil
    guard former != nil else { return }
    // Ctrl-C comes as a key, so that the terminal is given back as it was.
    mode.c_lflag &= ~tcflag_t(ECHO | ICANON | ISIG)
    unsafe tcsetattr(STDIN_FILENO, TCSANOW, &mode)
    // The other screen, no cursor, long lines are cut (ECMA-48, with the modes of xterm).
    Self.write("\u{1B}[?1049h\u{1B}[?25l\u{1B}[?7l")
  }

  deinit {
    guard var mode = former else { return }
    Self.write("\u{1B}[?7h\u{1B}[?25h\u{1B}[?1049l")
    unsafe tcsetattr(STDIN_FILENO, TCSANOW, &mode)
  }

  /// Lines that fit.
  var height: Int {
    var size = winsize()
    guard former != nil, unsafe ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0, size.ws_row > 0
    else { return .max }
    return Int(size.ws_row)
  }

  /// Shows lines in the place of the last ones.
  func show(_ lines: [String]) {
    let lines = lines.map(TerminalSanitiser.line)
    Self.write(
      former == nil
        ? lines.joined(separator: "\n") + "\n\n"
        : "\u{1B}[H" + lines.joined(separator: "\u{1B}[K\n") + "\u{1B}[J")
  }

  /// Waits so long, or for a key; false if somebody wants it to end.
  func wait(milliseconds: Int32) -> Bool {
    var keys = pollfd(fd: former == nil ? -1 : STDIN_FILENO, events: Int16(POLLIN), revents: 0)
    guard unsafe poll(&keys, 1, milliseconds) > 0 else { return true }
    var key: UInt8 = 0
    return unsafe read(STDIN_FILENO, &key, 1) == 1 && !"qQ\u{3}\u{4}".utf8.contains(key)
  }

  private static func write(_ text: String) {
    Swift.print(text, terminator: "")
    fflush(nil)
  }
}
