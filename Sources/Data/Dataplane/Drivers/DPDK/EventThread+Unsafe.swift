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

  private let stopEvent: CInt
  /// The `pthread_t`.
  private let thread: UInt64

  /// Starts the thread. `event` must be non-blocking and stay open until `stop`.
  init(
    _ name: String, for port: String, upon event: CInt, orAfter milliseconds: CInt,
    _ body: @escaping @Sendable () -> Void
  ) throws(EngineFailure) {
    let stopEvent: CInt = clinux_event()
    guard stopEvent >= 0 else { throw .event(number: -stopEvent) }
    var thread: UInt64 = 0
    let loop = unsafe Unmanaged.passRetained(Loop((event, stopEvent), milliseconds, body))
    let result = unsafe clinux_start_thread(
      name, &thread,
      { context in
        guard let context = unsafe context else { return }
        unsafe Unmanaged<Loop>.fromOpaque(context).takeRetainedValue().run()
      }, loop.toOpaque())
    guard result == 0 else {
      unsafe loop.release()
      close(stopEvent)
      throw .thread(for: port, number: -result)
    }
    self.stopEvent = stopEvent
    self.thread = thread
  }

  /// Stops and joins the thread. Call only once.
  func stop() {
    signal(stopEvent)
    clinux_join_thread(thread)
    close(stopEvent)
  }
}
