// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

extension OpenPort {
  /// Like `stop()`, for a device that can write to its chunks until `closeDevice` has returned.
  ///
  /// The device is closed after the workers have left its queues, and before they reclaim the
  /// chunks. While a worker is unresponsive, both steps wait in the pool.
  func stop(closing closeDevice: @escaping @Sendable () -> Void) -> [EngineFailure] {
    do {
      // Earlier queues of this port may be among the abandoned ones.
      try pool.requireResponsiveWorkers()
      try suspendQueues()
    } catch {
      let queues: [Queue] = state.withLock { state in
        defer { publishQueues(state) }
        return exchange(&state.queues, with: [])
      }
      pool.abandon(queues, closing: closeDevice)
      return [error] + stop()
    }
    closeDevice()
    return stop()
  }
}
