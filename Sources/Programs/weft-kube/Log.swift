// SPDX-License-Identifier: Apache-2.0

import APICore

/// Logs to standard error without timestamps, which the container runtime adds.
enum Log {
  static func info(_ text: String) { write("info", text) }

  /// For failures that will be retried.
  static func warning(_ text: String) { write("warning", text) }

  private static func write(_ level: String, _ text: String) {
    // Escape newlines, because messages include untrusted text.
    SystemCalls.logError("\(level) \(TerminalSanitiser.line(text))")
  }
}
