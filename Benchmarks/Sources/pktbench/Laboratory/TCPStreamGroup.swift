// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Glibc
import Synchronization
import Workloads

/// TCP streams that load a path until they are stopped.
///
/// One thread serves all streams of an end, so more streams get no more time from the scheduler.
final class TCPStreamGroup {
  private final class ByteCount: Sendable {
    let value = Atomic<Int64>(0)
  }

  private let course: TCPTestStream.Parameters
  private let senders: Int32 = claboratory_open_group()
  private let receivers: Int32 = claboratory_open_group()
  private let ending = AtomicFlag()
  private let received = ByteCount()
  private var sockets: [Int32] = []
  private var tasks: [PinnedTask<Void>] = []

  var receivedBytes: Double { Double(received.value.load(ordering: .relaxed)) }

  /// Opens the connections, which stay idle until `start`.
  init(count: Int, along course: TCPTestStream.Parameters, in run: ScenarioRun) throws {
    self.course = course
    try TCPTestStream.check(Int64(min(senders, receivers)), "epoll_create")
    for _ in 0..<count {
      let (client, server): (Int32, Int32) = try course.open(in: run)
      sockets += [client, server]
      try TCPTestStream.check(Int64(claboratory_add_to_group(senders, client, true)), "epoll")
      try TCPTestStream.check(Int64(claboratory_add_to_group(receivers, server, false)), "epoll")
    }
  }

  deinit {
    try? stop()
    close(senders)
    close(receivers)
  }

  func start() {
    tasks = [
      PinnedTask(in: course.from.netns, core: course.cores?.generator) { [ending, senders] in
        while !ending.isSet { try TCPTestStream.check(claboratory_serve_group(senders), "send") }
      },
      PinnedTask(in: course.to.netns, core: course.cores?.worker) { [ending, receivers, received] in
        while !ending.isSet {
          let count: Int64 = try TCPTestStream.check(claboratory_serve_group(receivers), "recv")
          received.value.add(count, ordering: .relaxed)
        }
      },
    ]
  }

  /// Resets the connections. Throws if one of them has failed.
  func stop() throws {
    ending.set()
    let outcomes: [Result<Void, any Error>] = tasks.map { task in Result { try task.wait() } }
    for socket in sockets { close(socket) }
    (sockets, tasks) = ([], [])
    for outcome in outcomes { try outcome.get() }
  }
}
