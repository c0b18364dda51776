// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import Synchronization

/// The opening or closing of an AF_XDP underlay, off the control plane's queue. The kernel waits
/// for an RCU grace period for each socket, which adds up to seconds on a large NIC.
final class PortChange: Sendable {
  /// The interface that is being opened, or nil if the port is being closed.
  let link: Link?
  /// Locked while the change runs.
  private let state: Mutex<(isCancelled: Bool, failure: EngineFailure?)> = Mutex((false, nil))

  init(
    opening link: Link?, _ outbox: inout EventOutbox,
    _ work: @escaping @Sendable () throws(EngineFailure) -> Void
  ) {
    self.link = link
    outbox.perform(
      .changeUnderlayPort {
        self.state.withLock { state in
          guard !state.isCancelled else { return }
          do throws(EngineFailure) { try work() } catch { state.failure = error }
        }
      })
  }

  /// Valid after `UnderlayRequest.portChanged`.
  var failure: EngineFailure? { state.withLock { $0.failure } }

  /// Waits for the change if it is running, and otherwise prevents it.
  func cancel() { state.withLock { $0.isCancelled = true } }
}
