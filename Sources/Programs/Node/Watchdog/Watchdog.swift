// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import ControlPlane
internal import Dataplane
internal import Dispatch
internal import HostNetwork
internal import Logging
internal import Synchronization

/// Feeds systemd's watchdog while no part of the daemon is stuck.
///
/// The daemon arms the watchdog itself, and disarms it before a handover, because the other daemon
/// may be of a version that sends nothing (docs/internals/decisions/069-without-weftd.md).
final class Watchdog: Sendable {
  private static let variable: String = "WEFT_WATCHDOG_SECONDS"
  private static let acceptedSeconds: ClosedRange<Int> = 6...3600
  private static let checksPerPeriod: Int = 5
  private static let missesBeforeLog: Int = 4
  /// systemd's default timeout for a start.
  private static let takeoverMicroseconds: Int = 90_000_000

  private let microseconds: Int
  private let control: ControlPlane
  private let engine: Engine
  private let logger: Logger
  /// Counts the probes that the thread pool of Swift's tasks, which serves the API, has run.
  private let taskCount = Atomic<UInt64>(0)

  init(microseconds: Int, _ control: ControlPlane, _ engine: Engine, logger: Logger) {
    (self.microseconds, self.control) = (microseconds, control)
    (self.engine, self.logger) = (engine, logger)
  }

  /// Returns the period in microseconds; nil if no watchdog is wanted.
  static func period(in environment: [String: String]) throws(DaemonError) -> Int? {
    guard environment["NOTIFY_SOCKET"] != nil else { return nil }
    // From WatchdogSec= in the unit.
    if let given: Int = environment["WATCHDOG_USEC"].flatMap({ Int($0) }), given > 0 {
      return max(given, acceptedSeconds.lowerBound * 1_000_000)
    }
    guard let text: String = environment[variable], !text.isEmpty, text != "0" else { return nil }
    guard let seconds = Int(text), acceptedSeconds.contains(seconds) else {
      throw DaemonError(
        .configuration,
        "\(variable) is '\(text)': give a number from \(acceptedSeconds.lowerBound) to "
          + "\(acceptedSeconds.upperBound), or 0 for no watchdog")
    }
    return seconds * 1_000_000
  }

  /// Limits the rest of a successor's start, for which an active unit has no timeout.
  static func armForTakeover(period: Int) {
    SystemdNotifier.notify("WATCHDOG_USEC=\(max(period, takeoverMicroseconds))")
  }

  /// Runs until the task is cancelled, on a thread that waits behind no other work.
  func run() async {
    let end = DispatchSemaphore(value: 0)
    await withTaskCancellationHandler {
      await onThread { self.watch(until: end) }
    } onCancel: {
      end.signal()
    }
  }

  private func watch(until end: DispatchSemaphore) {
    let interval: DispatchTimeInterval = .microseconds(microseconds / Self.checksPerPeriod)
    var detector = StallDetector()
    var missedCount: Int = 0
    repeat {
      let stuck: [String] = detector.stuckParts(among: samples())
      Task { taskCount.wrappingAdd(1, ordering: .relaxed) }
      missedCount = stuck.isEmpty ? 0 : missedCount + 1
      if stuck.isEmpty { SystemdNotifier.notify("WATCHDOG_USEC=\(microseconds)\nWATCHDOG=1") }
      if missedCount == Self.missesBeforeLog {
        logger.error(
          "stuck: systemd restarts weftd if this lasts",
          metadata: ["parts": "\(stuck.joined(separator: ", "))"])
      }
    } while end.wait(timeout: .now() + (missedCount == 0 ? interval : .seconds(1))) == .timedOut
    SystemdNotifier.notify("WATCHDOG_USEC=0")
  }

  private func samples() -> [String: StallDetector.Sample] {
    let workers: [KernelThread: UInt64] = engine.iterationCounts
    // Without a thread, the part is waiting for any thread of a pool.
    func sample(_ steps: UInt64, on thread: KernelThread?) -> StallDetector.Sample {
      StallDetector.Sample(steps: steps, runTime: thread?.runTime ?? 0) {
        thread?.isRunnable
          ?? KernelThread.all.contains { $0 != .current && workers[$0] == nil && $0.isRunnable }
      }
    }
    let (jobCount, thread): (UInt64, Int32?) = control.progress
    var all: [String: StallDetector.Sample] = [
      "control plane": sample(jobCount, on: thread.map(KernelThread.init)),
      "API": sample(taskCount.load(ordering: .relaxed), on: nil),
    ]
    for (thread, count) in workers {
      all["worker thread \(thread.identifier)"] = sample(count, on: thread)
    }
    return all
  }
}
