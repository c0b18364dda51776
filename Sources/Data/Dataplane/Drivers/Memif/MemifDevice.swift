// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Glibc
internal import XDP

// memif ports exchange frames with a client through shared memory (docs/how-to/memif.md).
//
// `MemifServer` is the port's control thread. `MemifSession` runs a client's handshake of
// `MemifMessage`s and builds its `MemifMemory`. `MemifQueue` is a worker's pair of `MemifRing`s.
// `MemifTranscript` keeps the handshake for the next daemon.

/// A memif port in server mode. The link is down while no client is connected.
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

  /// Does nothing, because the workers receive all traffic.
  func setSecurityAssociations(_ associations: Set<InboundSAIdentifier>) throws(EngineFailure) {}

  /// Stops serving, and returns the sockets and the client. The port must be closed afterwards.
  func release() -> ReleasedMemifPort { server.release() }

  func close(keepsProgram: Bool) -> [EngineFailure] {
    server.stop()
    return port.stop()
  }
}

extension EngineFailure {
  /// A port's control thread could not be started.
  static func thread(for port: String, number: CInt) -> EngineFailure {
    let advice = number == EAGAIN ? "; raise the limit of threads (TasksMax=, ulimit -u)" : ""
    return EngineFailure("starting the thread of \(port) failed: \(errorText(number))\(advice)")
  }
}
