// SPDX-License-Identifier: Apache-2.0

import Reports

/// A line for each event on standard error; the container's runtime adds the time.
enum Log {
  /// Something was done.
  static func info(_ text: String) { write("info", text) }

  /// Something has failed, and will be tried again.
  static func warning(_ text: String) { write("warning", text) }

  private static func write(_ level: String, _ text: String) {
    // Parts of it are others' words, which must not begin a line of their own.
    SystemCalls.logError("\(level) \(TerminalSanitiser.line(text))")
  }
}
