// SPDX-License-Identifier: Apache-2.0

internal import Components
package import Config
internal import Glibc
internal import HostNetwork

/// What a daemon needs to start again in the same process, after its successor has failed.
///
/// The process has the old program, libraries and configuration, any of which may differ on disk.
package struct FailedHandover: Sendable {
  /// For `weft reload`, which is still waiting.
  static let reason: String = "it failed while taking over; see the log"
  private static let exitSecondsMax: Int = 10

  /// The configuration that was in effect.
  package let configuration: Configuration
  let inherited: InheritedPorts
  /// The failed daemon's PID, or 0 if it is in another PID namespace.
  private let process: pid_t

  init(_ ports: HandedPorts, offer: PortOffer, process: pid_t, running: Configuration) {
    configuration = running
    inherited = InheritedPorts(indices: offer.indices) { ports }
    self.process = process
  }

  /// Waits until the failed daemon has released the host, and kills it if that takes long.
  func awaitExit() {
    guard !pollForExit(), process > 0 else { return }
    kill(process, SIGKILL)
    _ = pollForExit()
  }

  private func pollForExit() -> Bool {
    let end: ContinuousClock.Instant = .now + .seconds(Self.exitSecondsMax)
    while process > 0 ? !PreviousDaemon.hasEnded(process) : DaemonLock.isTaken {
      guard ContinuousClock.now < end else { return false }
      usleep(2000)
    }
    return true
  }
}
