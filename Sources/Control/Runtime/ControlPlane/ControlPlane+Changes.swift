// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Store

// The three ways in which a handler changes state. Each calls into components, delivers their
// messages, publishes a snapshot and starts the effects, even if `body` throws.
//
// A change takes effect even if it cannot be stored: a full disk must not leave a container
// unprotected. A request therefore waits for the disk last.
extension ControlPlane {
  func change<Value>(
    _ body: (Dispatcher, inout EventOutbox) throws(ControlPlaneError) -> Value
  ) throws(ControlPlaneError) -> Value {
    if isStopping { throw .stopping }
    defer { settle() }
    return try dispatcher.dispatch(body)
  }

  /// For results and notifications, which have no client to refuse.
  func changeUnlessStopping(_ body: (Dispatcher, inout EventOutbox) -> Void) {
    try? change { body($0, &$1) }
  }

  /// Like `change` followed by `waitUntilSaved`, with one transaction for both.
  func changeAndSave<Value: Sendable>(
    _ body: (Dispatcher, inout EventOutbox) throws(ControlPlaneError) -> Value
  ) async throws(ControlPlaneError) -> Value {
    if isStopping { throw .stopping }
    let value: Value
    var changes: [StoreChange] = []
    do throws(ControlPlaneError) { value = try dispatcher.dispatch(body) } catch {
      settle()
      throw error
    }
    for effect in dispatcher.takeEffects() {
      if case .save(let more, isAwaited: false) = effect { changes += more } else { run(effect) }
    }
    try await waitUntilSaved(including: changes)
    return value
  }
}

extension Dispatcher {
  /// Like `run`, but also passes the dispatcher to `body`.
  ///
  /// As a method of `ControlPlane`, this function does not compile with Swift 6.2, which the arm64
  /// build uses: that compiler wrongly reports a data race on `body`.
  fileprivate func dispatch<Value>(
    _ body: (Dispatcher, inout EventOutbox) throws(ControlPlaneError) -> Value
  ) throws(ControlPlaneError) -> Value {
    try run { outbox throws(ControlPlaneError) in try body(self, &outbox) }
  }
}
