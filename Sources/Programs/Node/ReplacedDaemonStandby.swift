// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import HostNetwork
internal import Logging

/// What is left of a weftd of a DaemonSet after it was replaced.
///
/// It may not end: the kubelet would start it again, and it would take the host back. Nor may it
/// end when its successor has failed: its pod would turn unready, upon which Kubernetes deletes it
/// and rolls the failing image out to the next node.
struct ReplacedDaemonStandby {
  /// Looks in a row that find no weftd before it is needed; a successor claims the host in less.
  private static let missedCountMax: Int = 10
  private static let pause: Duration = .milliseconds(200)

  private let logger: Logger
  private let signals: SignalStream

  /// Keeps the signals that come from now on.
  init(logger: Logger) async {
    self.logger = logger
    signals = await SignalStream(SIGTERM, SIGINT)
  }

  /// Returns at a signal, or once nobody serves the host.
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
    if ending == .needed { logger.warning("the new weftd exited: restarting this one") }
    return ending
  }
}

/// A file by which a probe tells that this weftd serves, and not the one that it is to replace,
/// which answers at the same sockets.
struct ReadyFile: Sendable {
  private let path: String

  /// Removes what an earlier run has left; nil if the environment names no file.
  init?() {
    guard let path = ProcessInfo.processInfo.environment["WEFT_READY_FILE"], !path.isEmpty else {
      return nil
    }
    self.path = path
    try? FileManager.default.removeItem(atPath: path)
  }

  /// If it cannot be made, the probe fails and says so.
  func make() { _ = FileManager.default.createFile(atPath: path, contents: nil) }
}
