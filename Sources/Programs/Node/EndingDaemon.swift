// SPDX-License-Identifier: Apache-2.0

internal import APIClient
internal import Glibc
internal import HostNetwork

/// Lets a start follow a kill or a stop at once.
package enum EndingDaemon {
  /// For a daemon that is stopping in order, or whose process is in another PID namespace.
  private static let silenceMax: Duration = .seconds(5)

  /// Returns once the host's lock is free, or its holder turns out to be running.
  package static func awaitEnd(at socket: String) {
    guard DaemonLock.isTaken else { return }
    ExitingDaemon.awaitEnd()
    let client = APIClient(socketPath: socket, timeout: .seconds(1))
    let deadline: ContinuousClock.Instant = .now + silenceMax
    while DaemonLock.isTaken, !client.isServed(), .now < deadline { usleep(20_000) }
  }
}
