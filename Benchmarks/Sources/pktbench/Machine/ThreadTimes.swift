// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Processor time of the threads of a process, from `/proc/PID/task`.
struct ThreadTimes: Equatable {
  /// One thread's name and CPU time.
  struct Entry: Equatable {
    /// The thread ID.
    let thread: String
    let name: String
    let seconds: Double
    /// The time for which it ran or waited for a core.
    let runnableSeconds: Double

    /// Parses a thread's `comm` and `schedstat` files. Returns nil if malformed.
    init?(thread: String, comm: String, schedstat: String) {
      let words = schedstat.split { $0 == " " || $0 == "\n" }
      guard words.count >= 3, let nanoseconds = UInt64(words[0]) else { return nil }
      self.thread = thread
      name = String(comm.prefix { $0 != "\n" })
      seconds = Double(nanoseconds) / 1e9
      runnableSeconds = seconds + Double(UInt64(words[1]) ?? 0) / 1e9
    }
  }

  let entries: [Entry]

  static func own() -> ThreadTimes { ThreadTimes(ofProcess: "self") }

  init(entries: [Entry]) { self.entries = entries }

  /// Reads the threads of a PID or of `self`. Empty if the process does not exist.
  init(ofProcess process: String) {
    let directory = "/proc/\(process)/task"
    let threads = (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []
    entries = threads.compactMap { thread in
      Entry(
        thread: thread, comm: ThreadTimes.contents("\(directory)/\(thread)/comm"),
        schedstat: ThreadTimes.contents("\(directory)/\(thread)/schedstat"))
    }
  }

  /// Returns the CPU time used since an earlier reading, including by new threads.
  func seconds(since earlier: ThreadTimes) -> Double {
    let before = Dictionary(
      earlier.entries.map { ($0.thread, $0.seconds) }, uniquingKeysWith: { first, _ in first })
    return entries.reduce(0) { $0 + max(0, $1.seconds - (before[$1.thread] ?? 0)) }
  }

  /// Returns the total CPU time of threads whose name has `prefix`, or nil if none match.
  func seconds(named prefix: String) -> Double? {
    let own = entries.filter { $0.name.hasPrefix(prefix) }
    return own.isEmpty ? nil : own.reduce(0) { $0 + $1.seconds }
  }

  private static func contents(_ path: String) -> String {
    String(decoding: FileManager.default.contents(atPath: path) ?? Data(), as: UTF8.self)
  }
}
