// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
package import Logging
import Synchronization

/// Formats each log event as one line: time, level, message and key=value pairs.
package struct LineLogHandler: LogHandler {
  package var metadata: Logger.Metadata = [:]
  private let threshold: LogThreshold
  /// This logger's own minimum level, in addition to the shared threshold.
  private var floor = Logger.Level.trace
  private let write: @Sendable (String) -> Void

  /// `write` receives complete, newline-terminated lines.
  package init(threshold: LogThreshold, write: @escaping @Sendable (String) -> Void) {
    self.threshold = threshold
    self.write = write
  }

  /// The stricter of the shared threshold and this logger's own level.
  package var logLevel: Logger.Level {
    get { max(threshold.level, floor) }
    set { floor = newValue }
  }

  package subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { metadata[key] }
    set { metadata[key] = newValue }
  }

  package func log(event: LogEvent) {
    write(Self.line(event.level, event.message, metadata.merging(event.metadata ?? [:]) { $1 }))
  }

  static func line(
    _ level: Logger.Level, _ message: Logger.Message, _ all: Logger.Metadata
  ) -> String {
    let fields = all.sorted { $0.key < $1.key }
      .map { " \($0.key)=\(quoted("\($0.value)"))" }.joined()
    return "\(Date.now.formatted(.iso8601)) \(level) \(plain("\(message)"))\(fields)\n"
  }

  /// Quotes a value if necessary to keep the line parseable.
  static func quoted(_ text: String) -> String {
    let needsQuotes =
      text.isEmpty || text.utf8.contains { $0 <= 32 || $0 == 34 || $0 == 61 || $0 == 127 }
    guard needsQuotes else { return TerminalSanitiser.line(text) }
    let inner = plain(text).split(separator: "\"", omittingEmptySubsequences: false)
    return "\"" + inner.joined(separator: "\\\"") + "\""
  }

  /// Escapes control characters so that an event stays on one line.
  static func plain(_ text: String) -> String {
    let scalars = text.unicodeScalars.map { $0 == "\n" || $0 == "\t" ? " " : $0 }
    return TerminalSanitiser.line(String(String.UnicodeScalarView(scalars)))
  }
}

/// A minimum log level that several loggers share and that can change at run time.
package final class LogThreshold: Sendable {
  private let shared: Mutex<Logger.Level>

  package init(_ level: Logger.Level) { shared = Mutex(level) }

  package var level: Logger.Level {
    get { shared.withLock { $0 } }
    set { shared.withLock { $0 = newValue } }
  }
}
