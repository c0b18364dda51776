// SPDX-License-Identifier: Apache-2.0

import Workloads

/// TCP streams that load a path of a testbed until they are stopped.
struct TCPStreamGroup {
  private let senders: TCPStreamEnds
  private let receivers: TCPStreamEnds

  var receivedBytes: Double { receivers.bytes }

  /// Opens the connections, which stay idle until `start`.
  init(
    count: Int, along course: TCPTestStream.Parameters, cores: HostCores, in run: ScenarioRun
  ) throws {
    senders = TCPStreamEnds(isSending: true, cores: cores.byHost[0], in: course.from.netns)
    receivers = TCPStreamEnds(isSending: false, cores: cores.byHost[1], in: course.to.netns)
    for _ in 0..<count {
      let (client, server): (Int32, Int32) = try course.open(in: run)
      try senders.add(client)
      try receivers.add(server)
    }
  }

  func start() {
    senders.start()
    receivers.start()
  }

  /// Resets the connections. Throws if one of them has failed.
  func stop() throws {
    defer { for ends in [senders, receivers] { ends.close() } }
    try senders.stop()
    try receivers.stop()
  }
}
