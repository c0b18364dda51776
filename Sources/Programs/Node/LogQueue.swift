// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Logging
internal import Synchronization

/// Writes the log on its own thread, so that a stalled file or journal blocks nobody. Lines that
/// exceed the buffer are dropped, and a warning takes their place.
package final class LogQueue: Sendable {
  private struct Backlog {
    var lines: [String] = []
    /// In bytes.
    var size: Int = 0
    var droppedCount: Int = 0
  }

  /// Nil if no write is scheduled.
  private let backlog = Mutex<Backlog?>(nil)
  private let queue = DispatchQueue(label: "weft.log")
  private let sizeMax: Int
  private let write: @Sendable (String) -> Void

  /// `write` receives one line at a time, and may block. `sizeMax` is in bytes.
  package init(sizeMax: Int = 1 << 20, write: @escaping @Sendable (String) -> Void) {
    self.sizeMax = sizeMax
    self.write = write
  }

  package func append(_ line: String) {
    let isFirst: Bool = backlog.withLock { backlog in
      let isFirst: Bool = backlog == nil
      var next: Backlog = backlog.take() ?? Backlog()
      if next.size < sizeMax {
        next.lines.append(line)
        next.size += line.utf8.count
      } else {
        next.droppedCount += 1
      }
      backlog = next
      return isFirst
    }
    if isFirst { queue.async { self.writeBacklog() } }
  }

  /// Blocks until all earlier lines are written, or for `seconds`.
  package func flush(seconds: Int) {
    let end = DispatchSemaphore(value: 0)
    queue.async { end.signal() }
    _ = end.wait(timeout: .now() + .seconds(seconds))
  }

  private func writeBacklog() {
    guard let taken: Backlog = backlog.withLock({ $0.take() }) else { return }
    for line in taken.lines { write(line) }
    guard taken.droppedCount > 0 else { return }
    write(
      LineLogHandler.line(
        .warning, "lines were dropped while the log was stalled",
        ["count": "\(taken.droppedCount)"]))
  }
}
