// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Glibc
internal import XDP

// memif: frames in memory that a client shares with us, without the kernel (docs/how-to/memif.md).
//
// `MemifServer` is the port's thread, and `MemifSession` the handshake of one client, in
// `MemifMessage`s. What that hands over is its `MemifMemory`. A `MemifQueue` is a pair of its
// `MemifRing`s in a worker.

/// A port of memif, of which we are the server; its link is down while it has no client.
final class MemifDevice: PortDevice {
  let port: OpenPort
  private let server: MemifServer

  init(_ port: OpenPort, listener: CInt) throws(EngineFailure) {
    self.port = port
    try port.takeLinkDown()
    server = try MemifServer(port, listener: listener)
  }

  var status: PortStatus {
    let condition = server.condition.withLock { $0 }
    var status = PortStatus(
      mode: .memif, reason: condition.sentence, programIdentifier: 0, zeroCopy: false, queueCount: 0
    )
    status.isLinkUp = condition.isLinkUp
    if condition.refusedCount > 0 {
      status.reason += "; refused \(condition.refusedCount) more, as a port takes one at a time"
    }
    return status
  }

  /// All that the client sends comes to the workers.
  func setSecurityAssociations(_ associations: Set<SecurityAssociation>) throws(EngineFailure) {}

  func close(keepsProgram: Bool) -> [EngineFailure] {
    server.stop()
    return port.stop()
  }
}

extension EngineFailure {
  /// The thread of a port could not be started.
  static func thread(for port: String, number: CInt) -> EngineFailure {
    let advice = number == EAGAIN ? "; raise the limit of threads (TasksMax=, ulimit -u)" : ""
    return EngineFailure("starting the thread of \(port) failed: \(errorText(number))\(advice)")
  }
}
