// SPDX-License-Identifier: Apache-2.0

internal import CLinux

/// A POSIX thread that runs one closure.
///
/// Proof of safety: the context is retained until the thread consumes it, or released here if
/// thread creation fails.
struct ResponderThread: Sendable {
  private final class Body {
    let run: @Sendable () -> Void
    init(_ run: @escaping @Sendable () -> Void) { self.run = run }
  }

  private let threadID: UInt64

  /// Starts the thread. `name` is limited to 15 bytes.
  init(name: String, run: @escaping @Sendable () -> Void) throws(NameServerError) {
    let context = unsafe Unmanaged.passRetained(Body(run)).toOpaque()
    var threadID: UInt64 = 0
    let result = unsafe clinux_start_thread(
      name, &threadID,
      { context in
        guard let context = unsafe context else { return }
        unsafe Unmanaged<Body>.fromOpaque(context).takeRetainedValue().run()
      }, context)
    guard result >= 0 else {
      unsafe Unmanaged<Body>.fromOpaque(context).release()
      throw .system(call: "pthread_create", errno: -result)
    }
    self.threadID = threadID
  }

  /// Waits for the thread to exit. Call only once.
  func join() { _ = clinux_join_thread(threadID) }
}
