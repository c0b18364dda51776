// SPDX-License-Identifier: Apache-2.0

import Dispatch
import FoundationEssentials
import Glibc
import Synchronization

/// The context of a running scenario: progress reporting, cancellation and cleanup.
final class ScenarioRun: Sendable {
  let interruption: Interruption
  let cleanUps: CleanUps
  private let sink: @Sendable (String) -> Void

  /// `sink` receives progress lines without a trailing newline.
  init(
    interruption: Interruption = Interruption(), cleanUps: CleanUps = CleanUps(),
    progress sink: @escaping @Sendable (String) -> Void = { _ in }
  ) {
    self.interruption = interruption
    self.cleanUps = cleanUps
    self.sink = sink
  }

  /// Reports a line of progress.
  func report(_ line: String) { sink(line) }

  /// Registers a cleanup handler. Handlers run in reverse order however the scenario ends, possibly
  /// on another thread.
  ///
  /// Register before creating the resource so that an interruption cannot leak it. `body` must
  /// tolerate a missing resource.
  func atEnd(_ body: @escaping @Sendable () -> Void) { cleanUps.add(body) }

  /// Creates a temporary directory for this run, with a path short enough for Unix sockets.
  func makeDirectory() throws -> String {
    let directory: String = Self.newDirectory().path
    atEnd { try? FileManager.default.removeItem(atPath: directory) }
    try FileManager.default.createDirectory(
      atPath: directory, withIntermediateDirectories: false, attributes: [.posixPermissions: 0o700])
    return directory
  }

  /// Returns a unique temporary path that the next run removes if this process is killed.
  static func newDirectory() -> URL {
    URL(filePath: "\(top)/\(folderStart)\(getpid())-\(UUID().uuidString.prefix(8))")
  }

  /// The parent of temporary directories: `TMPDIR`, unless it is under `/run`, which is private to
  /// each `LabProcess`.
  private static var top: String {
    let wished: String = FileManager.default.temporaryDirectory.resolvingSymlinksInPath().path
    return (wished + "/").hasPrefix("/run/") ? "/tmp" : wished
  }

  /// The directory name prefix for this PID namespace. The owner's PID follows it.
  private static let folderStart: String = {
    let link: String? = try? FileManager.default.destinationOfSymbolicLink(
      atPath: "/proc/self/ns/pid")
    return "pktbench-\((link ?? "").filter(\.isNumber))-"
  }()

  /// Removes the temporary directories of killed runs. Their other resources died with the process.
  static func removeLeftovers() {
    let manager: FileManager = .default
    for name in (try? manager.contentsOfDirectory(atPath: top)) ?? []
    where name.hasPrefix(folderStart) {
      let path: String = "\(top)/\(name)"
      guard let owner = Int32(name.dropFirst(folderStart.count).prefix { $0 != "-" }),
        !manager.fileExists(atPath: "/proc/\(owner)"),
        (try? manager.attributesOfItem(atPath: path))?[.ownerAccountID] as? UInt == UInt(geteuid())
      else { continue }
      if manager.fileExists(atPath: "\(path)/\(DPDK.hugePageMark)") { DPDK.withdrawHugePages() }
      try? manager.removeItem(atPath: path)
    }
  }

  /// Throws if the run was interrupted.
  func check() throws(ScenarioError) {
    if interruption.isRequested { throw Interruption.error }
  }

  /// Sleeps, but throws as soon as the run is interrupted.
  func wait(seconds: Double) throws(ScenarioError) {
    if interruption.wait(seconds: seconds) { throw Interruption.error }
  }

  /// Sleeps until a `Stopwatch` time, but throws as soon as the run is interrupted.
  func wait(until moment: UInt64) throws(ScenarioError) {
    let now = Stopwatch.now
    if moment > now { try wait(seconds: Double(moment - now) / 1e9) }
  }
}

/// A thread-safe stack of cleanup handlers.
final class CleanUps: Sendable {
  private let bodies = Mutex<[@Sendable () -> Void]>([])

  func add(_ body: @escaping @Sendable () -> Void) { bodies.withLock { $0.append(body) } }

  /// Runs the handlers in reverse order, each exactly once, even if called concurrently.
  func run() {
    while let body = bodies.withLock({ $0.popLast() }) { body() }
  }
}

/// A monotonic clock.
enum Stopwatch {
  /// Nanoseconds since an arbitrary origin.
  static var now: UInt64 { DispatchTime.now().uptimeNanoseconds }

  /// Returns the median time between two consecutive clock reads, in nanoseconds.
  static func cost() -> UInt64 {
    let tries = (0..<1001).map { _ in
      let first = now
      return now - first
    }
    return tries.sorted()[tries.count / 2]
  }
}
