// SPDX-License-Identifier: Apache-2.0

internal import APIClient
internal import APICore
internal import HostAPI
internal import HostNetwork
internal import StatusAPI

/// Asks a running weftd of an older version what a handover from it would cut off.
package enum HandoverLosses {
  /// Returns nothing if no daemon answers at the API socket.
  package static func ofDaemon(at socket: String) -> [String] {
    let client = APIClient(socketPath: socket, timeout: .seconds(2))
    guard DaemonLock.isTaken, let status: StatusReport = try? client.call(API.status),
      !status.handsOverPorts
    else { return [] }
    return status.handoverLosses(among: (try? client.call(API.listAttachments)) ?? [])
  }
}
