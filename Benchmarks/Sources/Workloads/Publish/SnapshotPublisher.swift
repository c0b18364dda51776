// SPDX-License-Identifier: Apache-2.0

import CLinux
import Foundation
import Synchronization

/// A pinned thread that moves one MAC address and publishes a snapshot on each request.
package final class SnapshotPublisher: Sendable {
  private struct Totals {
    var published = 0
    var refused = 0
  }

  private let requested = DispatchSemaphore(value: 0)
  private let hasEnded = DispatchSemaphore(value: 0)
  private let isStopping = Atomic<Bool>(false)
  private let isQuiet = Atomic<Bool>(false)
  private let books = Mutex(Totals())

  /// Starts the thread and waits until it runs on `core`.
  package init(_ control: BenchmarkControlPlane, entries: Int, core: Int) {
    let hasBegun = DispatchSemaphore(value: 0)
    Thread { [self] in
      _ = clinux_pin_thread(UInt32(core))
      hasBegun.signal()
      var random = SeededRandom(seed: 3)
      while true {
        requested.wait()
        if isStopping.load(ordering: .relaxed) { break }
        if isQuiet.load(ordering: .relaxed) { continue }
        let number = random.number(below: entries)
        let isPublished = control.move(number, round: 1 + random.number(below: 63))
        books.withLock { books in
          if isPublished { books.published += 1 } else { books.refused += 1 }
        }
      }
      hasEnded.signal()
    }.start()
    hasBegun.wait()
  }

  /// Triggers an update asynchronously. With `quietly`, the thread wakes but does nothing.
  package func request(quietly: Bool = false) {
    isQuiet.store(quietly, ordering: .relaxed)
    requested.signal()
  }

  var publishedCount: Int { books.withLock(\.published) }

  /// Stops the thread and waits for it to exit.
  package func end() {
    isStopping.store(true, ordering: .relaxed)
    requested.signal()
    hasEnded.wait()
  }

  /// A summary for the progress output.
  package var report: String {
    books.withLock { "\($0.published) publications, \($0.refused) put off for lack of pages" }
  }
}
