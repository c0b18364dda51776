// SPDX-License-Identifier: Apache-2.0

import Dispatch
import FoundationEssentials
import Glibc
import Synchronization

/// What a running scenario is given: somebody to tell, and somebody to clean up after it.
final class ScenarioRun: Sendable {
  /// Whether and since when the run is to end.
  let interruption: Interruption
  /// What is to be undone in the end.
  let cleanUps: CleanUps
  private let sink: @Sendable (String) -> Void

  /// A run that tells its progress to `sink`, one line at a time, without line breaks.
  init(
    interruption: Interruption = Interruption(), cleanUps: CleanUps = CleanUps(),
    progress sink: @escaping @Sendable (String) -> Void = { _ in }
  ) {
    self.interruption = interruption
    self.cleanUps = cleanUps
    self.sink = sink
  }

  /// Says what is being done, in one line.
  func report(_ line: String) { sink(line) }

  /// Has `body` run when the scenario is over, however it ends: what was registered last runs
  /// first.
  ///
  /// To be called before the thing to be removed is made, so that nothing is left if making it is
  /// interrupted; `body` therefore takes it as no error if the thing is not there. It may run on
  /// another thread.
  func atEnd(_ body: @escaping @Sendable () -> Void) { cleanUps.add(body) }

  /// Makes a folder that is gone when the run is over, with a path short enough for sockets.
  func makeDirectory() throws -> String {
    let directory: String = Self.newDirectory().path
    atEnd { try? FileManager.default.removeItem(atPath: directory) }
    try FileManager.default.createDirectory(
      atPath: directory, withIntermediateDirectories: false, attributes: [.posixPermissions: 0o700])
    return directory
  }

  /// A place for a folder, which the next run removes if this process is killed.
  static func newDirectory() -> URL {
    URL(filePath: "\(top)/\(folderStart)\(getpid())-\(UUID().uuidString.prefix(8))")
  }

  /// Where folders are made: in `TMPDIR`, unless that is below `/run`, which programs in rooms have
  /// for themselves.
  private static var top: String {
    let wished: String = FileManager.default.temporaryDirectory.resolvingSymlinksInPath().path
    return (wished + "/").hasPrefix("/run/") ? "/tmp" : wished
  }

  /// How the folders of this namespace of processes are called, up to their owner's number.
  private static let folderStart: String = {
    let link: String? = try? FileManager.default.destinationOfSymbolicLink(
      atPath: "/proc/self/ns/pid")
    return "pktbench-\((link ?? "").filter(\.isNumber))-"
  }()

  /// Removes the folders of runs that were killed; all else of theirs has gone with their process.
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

  /// Throws if the user wants the run to end.
  func check() throws(ScenarioError) {
    if interruption.isRequested { throw Interruption.error }
  }

  /// Lets time pass; throws at once if the user wants the run to end.
  func wait(seconds: Double) throws(ScenarioError) {
    if interruption.wait(seconds: seconds) { throw Interruption.error }
  }

  /// Lets time pass until a moment of `Stopwatch`; throws as the other one does.
  func wait(until moment: UInt64) throws(ScenarioError) {
    let now = Stopwatch.now
    if moment > now { try wait(seconds: Double(moment - now) / 1e9) }
  }
}

/// What has to be undone when a run is over, each thing once.
final class CleanUps: Sendable {
  private let bodies = Mutex<[@Sendable () -> Void]>([])

  /// Registers something.
  func add(_ body: @escaping @Sendable () -> Void) { bodies.withLock { $0.append(body) } }

  /// Undoes everything registered so far, the last first.
  ///
  /// May be called from several threads and again; each thing is undone once.
  func run() {
    while let body = bodies.withLock({ $0.popLast() }) { body() }
  }
}

/// The clock that short times are measured with.
enum Stopwatch {
  /// Nanoseconds since some moment; never goes back.
  static var now: UInt64 { DispatchTime.now().uptimeNanoseconds }

  /// What it costs to look twice, in nanoseconds: the median of many tries.
  static func cost() -> UInt64 {
    let tries = (0..<1001).map { _ in
      let first = now
      return now - first
    }
    return tries.sorted()[tries.count / 2]
  }
}
