// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import HostNetwork
internal import Logging

/// Keeps a replaced DaemonSet weftd alive but idle.
///
/// If it exited, the kubelet would restart it and it would take the host back. It must also stay if
/// the new daemon fails: an unready pod would be deleted and the broken image rolled out to the
/// next node.
struct ReplacedDaemonStandby {
  /// The number of consecutive polls without a daemon before resuming. A new daemon takes the lock
  /// sooner.
  private static let missedCountMax: Int = 10
  private static let pause: Duration = .milliseconds(200)

  private let logger: Logger
  private let signals: SignalStream

  /// Starts catching SIGTERM and SIGINT.
  init(logger: Logger) async {
    self.logger = logger
    signals = await SignalStream(SIGTERM, SIGINT)
  }

  /// Waits for a termination signal, or until no daemon holds the host's lock.
  func wait() async -> Daemon.ExitReason {
    let ending: Daemon.ExitReason = await withTaskGroup(of: Daemon.ExitReason.self) {
      [signals] group in
      group.addTask {
        for await _ in signals.events { break }
        return .done
      }
      group.addTask {
        var missedCount: Int = 0
        while missedCount < Self.missedCountMax, (try? await Task.sleep(for: Self.pause)) != nil {
          missedCount = DaemonLock.isTaken ? 0 : missedCount + 1
        }
        return .needed
      }
      defer { group.cancelAll() }
      return await group.next() ?? .done
    }
    if case .needed = ending { logger.warning("the new weftd exited: restarting this one") }
    return ending
  }
}

/// A readiness marker for this weftd. A socket probe could be answered by the daemon it is
/// replacing.
struct ReadyFile: Sendable {
  private let path: String

  /// Removes a stale file. Returns nil if `WEFT_READY_FILE` is unset.
  init?() {
    guard let path = ProcessInfo.processInfo.environment["WEFT_READY_FILE"], !path.isEmpty else {
      return nil
    }
    self.path = path
    try? FileManager.default.removeItem(atPath: path)
  }

  /// Creates the file. A failure surfaces through the readiness probe.
  func make() { _ = FileManager.default.createFile(atPath: path, contents: nil) }
}
