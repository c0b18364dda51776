// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc

/// A thread that runs a closure whenever an eventfd is signalled or a timeout expires.
///
/// Proof of safety: the loop object is retained for the thread, which releases it.
@safe
final class EventThread: Sendable {
  private final class Loop: Sendable {
    /// The descriptors to poll: `watched` triggers `body`, and `stop` ends the thread.
    let events: (watched: CInt, stop: CInt)
    /// The longest wait between runs of `body`.
    let milliseconds: CInt
    let body: @Sendable () -> Void

    init(_ events: (CInt, CInt), _ milliseconds: CInt, _ body: @escaping @Sendable () -> Void) {
      self.events = events
      self.milliseconds = milliseconds
      self.body = body
    }

    func run() {
      var waiting: [pollfd] = [events.watched, events.stop].map {
        pollfd(fd: $0, events: Int16(POLLIN), revents: 0)
      }
      while unsafe poll(&waiting, 2, milliseconds) <= 0 || waiting[1].revents == 0 {
        clinux_event_clear(events.watched)
        body()
      }
    }
  }

  private let stopEventFD: CInt
  /// The `pthread_t`.
  private let thread: UInt64

  /// Starts the thread. `event` must be non-blocking and stay open until `stop`.
  init(
    _ name: String, for port: String, upon event: CInt, orAfter milliseconds: CInt,
    _ body: @escaping @Sendable () -> Void
  ) throws(EngineFailure) {
    let stopEventFD: CInt = clinux_event()
    guard stopEventFD >= 0 else { throw .event(number: -stopEventFD) }
    var thread: UInt64 = 0
    let loop = unsafe Unmanaged.passRetained(Loop((event, stopEventFD), milliseconds, body))
    let result = unsafe clinux_start_thread(
      name, &thread,
      { context in
        guard let context = unsafe context else { return }
        unsafe Unmanaged<Loop>.fromOpaque(context).takeRetainedValue().run()
      }, loop.toOpaque())
    guard result == 0 else {
      unsafe loop.release()
      close(stopEventFD)
      throw .thread(for: port, number: -result)
    }
    self.stopEventFD = stopEventFD
    self.thread = thread
  }

  /// Stops and joins the thread. Call only once.
  func stop() {
    signal(stopEventFD)
    clinux_join_thread(thread)
    close(stopEventFD)
  }
}
