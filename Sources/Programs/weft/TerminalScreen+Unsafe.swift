// SPDX-License-Identifier: Apache-2.0

import APICore
import Glibc

/// Full-screen terminal output, restored on `deinit`. Falls back to plain output without a
/// terminal.
///
/// Sound: each pointer refers to a local value and is used for one call.
struct TerminalScreen: ~Copyable {
  /// The terminal settings to restore; nil if the output is not full-screen.
  private let originalSettings: termios?

  /// Enters full-screen mode if `isWanted` and a terminal is attached.
  init(isWanted: Bool) {
    var mode = termios()
    let isTerminal = unsafe isatty(STDOUT_FILENO) == 1 && tcgetattr(STDIN_FILENO, &mode) == 0
    originalSettings = isWanted && isTerminal ? mode : nil
    guard originalSettings != nil else { return }
    // Read Ctrl-C as a key, so that the terminal can be restored.
    mode.c_lflag &= ~tcflag_t(ECHO | ICANON | ISIG)
    unsafe tcsetattr(STDIN_FILENO, TCSANOW, &mode)
    // Switch to xterm's alternate screen, hide the cursor and disable line wrapping.
    Self.write("\u{1B}[?1049h\u{1B}[?25l\u{1B}[?7l")
  }

  deinit {
    guard var mode = originalSettings else { return }
    Self.write("\u{1B}[?7h\u{1B}[?25h\u{1B}[?1049l")
    unsafe tcsetattr(STDIN_FILENO, TCSANOW, &mode)
  }

  /// The number of rows; `Int.max` in plain mode.
  var height: Int {
    var size = winsize()
    guard originalSettings != nil, unsafe ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0,
      size.ws_row > 0
    else { return .max }
    return Int(size.ws_row)
  }

  /// Redraws the screen.
  func show(_ lines: [String]) {
    let lines = lines.map(TerminalSanitiser.line)
    Self.write(
      originalSettings == nil
        ? lines.joined(separator: "\n") + "\n\n"
        : "\u{1B}[H" + lines.joined(separator: "\u{1B}[K\n") + "\u{1B}[J")
  }

  /// Waits for the timeout or a key press. Returns false if the user quits.
  func wait(milliseconds: Int32) -> Bool {
    var keys = pollfd(
      fd: originalSettings == nil ? -1 : STDIN_FILENO, events: Int16(POLLIN), revents: 0)
    guard unsafe poll(&keys, 1, milliseconds) > 0 else { return true }
    var key: UInt8 = 0
    return unsafe read(STDIN_FILENO, &key, 1) == 1 && !"qQ\u{3}\u{4}".utf8.contains(key)
  }

  private static func write(_ text: String) {
    Swift.print(text, terminator: "")
    fflush(nil)
  }
}
