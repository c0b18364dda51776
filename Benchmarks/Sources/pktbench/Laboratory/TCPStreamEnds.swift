// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Glibc
import Synchronization
import Workloads

/// The sending or the receiving ends of TCP streams that run until they are stopped.
///
/// They have at most one thread for each core, so more streams get no more time from the scheduler.
final class TCPStreamEnds {
  /// The sockets of one thread.
  private final class Group: Sendable {
    let descriptor: Int32 = claboratory_open_group()
    let bytes = Atomic<Int64>(0)

    deinit { Glibc.close(descriptor) }
  }

  let isSending: Bool
  private let cores: [Int]
  private let netns: LabNamespace
  private let ending = AtomicFlag()
  private var groups: [Group] = []
  private var sockets: [Int32] = []
  private var tasks: [PinnedTask<Void>] = []

  /// The bytes written or read so far.
  var bytes: Double { groups.reduce(0) { $0 + Double($1.bytes.load(ordering: .relaxed)) } }

  var retransmissions: Double {
    sockets.reduce(0) { $0 + Double(max(0, claboratory_retransmissions($1))) }
  }

  init(isSending: Bool, cores: [Int], in netns: LabNamespace) {
    (self.isSending, self.cores, self.netns) = (isSending, cores, netns)
  }

  deinit { close() }

  /// Takes over a connected socket, which stays idle until `start`.
  func add(_ socket: Int32) throws {
    if groups.count < cores.count { groups.append(Group()) }
    let group: Int32 = groups[sockets.count % groups.count].descriptor
    sockets.append(socket)
    try TCPTestStream.check(Int64(group), "epoll_create")
    try TCPTestStream.check(Int64(claboratory_add_to_group(group, socket, isSending)), "epoll")
  }

  func start() {
    let call: String = isSending ? "send" : "recv"
    tasks = groups.map { group in
      PinnedTask(in: netns, core: nil) { [ending, cores] in
        PinnedThread.restrict(to: cores)
        while !ending.isSet {
          let count: Int64 = claboratory_serve_group(group.descriptor)
          group.bytes.add(try TCPTestStream.check(count, call), ordering: .relaxed)
        }
      }
    }
  }

  /// Ends the threads. Throws if a connection has failed.
  func stop() throws {
    ending.set()
    let outcomes: [Result<Void, any Error>] = tasks.map { task in Result { try task.wait() } }
    tasks = []
    for outcome in outcomes { try outcome.get() }
  }

  /// Resets the connections, which fails the other ends unless those have stopped.
  func close() {
    try? stop()
    for socket in sockets { Glibc.close(socket) }
    sockets = []
  }
}
