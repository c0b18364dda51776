// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc

/// A thread that runs one closure, with an eventfd that signals shutdown.
///
/// Proof of safety: the context is retained until the thread consumes it. The eventfd is shared
/// only with the thread and closed after the join.
@safe
struct ReceivingThread: ~Copyable {
  private final class Body {
    let run: @Sendable () -> Void
    init(_ run: @escaping @Sendable () -> Void) { self.run = run }
  }

  /// The eventfd that signals shutdown.
  private let event: Int32
  /// The `pthread_t`.
  private let thread: UInt64

  /// Starts the thread. `run` must return when its descriptor argument becomes readable.
  init(name: String, run: @escaping @Sendable (Int32) -> Void) throws(TransportError) {
    let event = clinux_event()
    guard event >= 0 else { throw .system(call: "eventfd", errno: -event) }
    let context = unsafe Unmanaged.passRetained(Body { run(event) }).toOpaque()
    var thread: UInt64 = 0
    let result = unsafe clinux_start_thread(
      name, &thread,
      { context in
        guard let context = unsafe context else { return }
        unsafe Unmanaged<Body>.fromOpaque(context).takeRetainedValue().run()
      }, context)
    guard result >= 0 else {
      unsafe Unmanaged<Body>.fromOpaque(context).release()
      _ = close(event)
      throw .system(call: "pthread_create", errno: -result)
    }
    self.event = event
    self.thread = thread
  }

  deinit {
    clinux_event_signal(event)
    _ = clinux_join_thread(thread)
    _ = close(event)
  }
}
