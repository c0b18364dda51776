// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Synchronization

/// The set of UDP sockets that the responder thread polls.
final class PolledUDPSocketSet: Sendable {
  private struct State {
    var sockets: [DatagramSocket] = []
    var isStopped = false
    /// The accumulated drop count of removed sockets.
    var droppedBefore: UInt64 = 0
  }

  private let state = Mutex(State())
  /// An eventfd signalled on every change, valid for this object's lifetime.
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

  /// Stops polling a socket. It closes when its last reference is released.
  func remove(_ socket: DatagramSocket) {
    state.withLock { state in
      state.sockets.removeAll { $0 === socket }
      if socket.role == .clients { state.droppedBefore += socket.droppedCount }
    }
    clinux_event_signal(event)
  }

  /// Signals the responder thread to exit.
  func stop() {
    state.withLock { $0.isStopped = true }
    clinux_event_signal(event)
  }

  /// Clears the event and returns the current sockets, or nil after `stop`.
  func takeCurrent() -> [DatagramSocket]? {
    clinux_event_clear(event)
    return state.withLock { $0.isStopped ? nil : $0.sockets }
  }

  /// The number of queries dropped because a receive buffer was full.
  var droppedCount: UInt64 {
    state.withLock { state in
      state.sockets.filter { $0.role == .clients }.reduce(state.droppedBefore) {
        $0 + $1.droppedCount
      }
    }
  }
}
