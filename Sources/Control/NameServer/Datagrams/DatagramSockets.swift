// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Synchronization

/// The UDP sockets that the answering thread receives from.
final class DatagramSockets: Sendable {
  private struct State {
    var sockets: [DatagramSocket] = []
    var isStopped = false
    /// What sockets that are gone had no room for.
    var droppedBefore: UInt64 = 0
  }

  private let state = Mutex(State())
  /// Happens with each change; lives as long as this.
  let event: Int32

  init() throws(NameServerError) {
    let event = clinux_event()
    guard event >= 0 else { throw .system(call: "eventfd", errno: -event) }
    self.event = event
  }

  deinit { _ = close(event) }

  func add(_ socket: DatagramSocket) {
    state.withLock { $0.sockets.append(socket) }
    clinux_event_signal(event)
  }

  /// Receives no more from a socket; it is closed as soon as nobody has it any more.
  func remove(_ socket: DatagramSocket) {
    state.withLock { state in
      state.sockets.removeAll { $0 === socket }
      if socket.role == .clients { state.droppedBefore += socket.droppedCount }
    }
    clinux_event_signal(event)
  }

  /// Ends the answering thread.
  func stop() {
    state.withLock { $0.isStopped = true }
    clinux_event_signal(event)
  }

  /// The sockets now; nil once the thread is to end.
  func takeCurrent() -> [DatagramSocket]? {
    clinux_event_clear(event)
    return state.withLock { $0.isStopped ? nil : $0.sockets }
  }

  /// Queries that the kernel had no room for.
  var droppedCount: UInt64 {
    state.withLock { state in
      state.sockets.filter { $0.role == .clients }.reduce(state.droppedBefore) {
        $0 + $1.droppedCount
      }
    }
  }
}
