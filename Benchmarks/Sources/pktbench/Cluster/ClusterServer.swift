// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Glibc
import Inet
import Workloads

/// The end of `pktbench cluster --serve`. It listens only in its container, and never connects.
struct ClusterServer {
  let container: ClusterContainer
  let run: ScenarioRun

  /// Serves until the run is interrupted. A client's failure ends the server only if `isOnce`.
  func serve(isOnce: Bool) throws {
    let listener: Int32 = try listen(on: ClusterRequest.port)
    defer { close(listener) }
    // Scripts wait for this line, so print it even with --quiet.
    ScenarioRunner.logError(
      "ready; on another host, run: pktbench cluster \(container.address.address)")
    while !run.interruption.isRequested {
      let socket: Int32 = claboratory_accept(listener)
      if [-EAGAIN, -EINTR, -ECONNABORTED].contains(socket) { continue }
      try TCPTestStream.check(Int64(socket), "accept")
      do { try answer(ClusterChannel(socket, in: run)) } catch {
        if isOnce { throw error }
        ScenarioRunner.logError("a measurement has ended early: \(error)")
      }
      if isOnce { return }
    }
  }

  private func answer(_ channel: ClusterChannel) throws {
    var meter: HostMeter?
    while let request = try channel.nextRequest() {
      switch (request, meter) {
      case (.hello, _): try channel.send(container.host)
      case (.start(let count, let isSending), nil) where ClusterRequest.streamCounts ~= count:
        run.report("\(isSending ? "sending" : "receiving"), streams: \(count)")
        let listener: Int32 = try listen(on: ClusterRequest.streamPort)
        defer { close(listener) }
        try channel.send(true)
        meter = try container.startStreams(count, isSending: isSending) {
          try TCPTestStream.accept(at: listener, in: run)
        }
      case (.read, let running?): try channel.send(running.read())
      case (.stop, let running?):
        try running.streams.stop()
        meter = nil
        try channel.send(true)
      default: throw ScenarioError(.failed, "unexpected request: \(request)")
      }
    }
    guard meter == nil else { throw ScenarioError(.failed, "the client has left") }
  }

  private func listen(on port: UInt16) throws -> Int32 {
    let listener: Int32 = try container.netns.visit { claboratory_listen(0, false, port, true) }
    try TCPTestStream.check(Int64(listener), "listen with CUBIC")
    // The client does not wait until a stream is accepted.
    _ = Glibc.listen(listener, Int32(ClusterRequest.streamCounts.upperBound))
    return listener
  }
}
