// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc

/// A thread that runs a closure whenever a descriptor is readable or a timeout expires.
///
/// Proof of safety: the loop object is retained for the thread, which releases it.
@safe
final class EventThread: Sendable {
  private final class Loop: Sendable {
    /// The descriptors to poll: `watched` triggers `body`, and `stop` ends the thread.
    let events: (watched: CInt, stop: CInt)
    /// The longest wait before the first run of `body`.
    let milliseconds: CInt
    /// Returns the longest wait before its next run, or -1 for no limit.
    let body: @Sendable () -> CInt

    init(_ events: (CInt, CInt), _ milliseconds: CInt, _ body: @escaping @Sendable () -> CInt) {
      self.events = events
      self.milliseconds = milliseconds
      self.body = body
    }

    func run() {
      var waiting: [pollfd] = [events.watched, events.stop].map {
        pollfd(fd: $0, events: Int16(POLLIN), revents: 0)
      }
      var timeout: CInt = milliseconds
      while unsafe poll(&waiting, 2, timeout) <= 0 || waiting[1].revents == 0 {
        timeout = body()
      }
    }
  }

  private let stopEventFD: CInt
  /// The `pthread_t`.
  private let thread: UInt64

  /// Starts the thread. `event` must be a non-blocking eventfd, and stay open until `stop`.
  convenience init(
    _ name: String, for port: String, upon event: CInt, orAfter milliseconds: CInt,
    _ body: @escaping @Sendable () -> Void
  ) throws(EngineFailure) {
    try self.init(name, for: port, watching: event, firstAfter: milliseconds) {
      clinux_event_clear(event)
      body()
      return milliseconds
    }
  }

  /// Starts the thread. `body` consumes the event, and returns the milliseconds after which to run
  /// again without one, or -1.
  init(
    _ name: String, for port: String, watching event: CInt, firstAfter milliseconds: CInt,
    _ body: @escaping @Sendable () -> CInt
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
