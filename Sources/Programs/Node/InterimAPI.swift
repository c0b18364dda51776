// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import APIServer
internal import HTTPServer
internal import Logging

/// Answers on the API socket while the new daemon stalls in a handover.
///
/// The store already belongs to the new daemon, so changes are refused.
struct InterimAPI: Sendable {
  /// Longer than a normal handover step, which clients wait out by reconnecting.
  private static let delay: Duration = .seconds(5)

  let service: DaemonService
  let socket: String
  let logger: Logger

  /// Serves if `step` takes long. The socket is free again when this returns.
  func serve<Value>(explaining problem: String, during step: () async -> Value) async -> Value {
    let task = Task {
      try await Task.sleep(for: Self.delay)
      service.outages.record(Problem(.upgradeWaiting, problem), of: "handover")
      var server = ControlServer(
        service, refusingChanges: problem, socketPath: socket, logger: logger)
      server.shutdown = ShutdownDeadline(gracePeriod: .milliseconds(200))
      try await server.run()
    }
    let value: Value = await step()
    task.cancel()
    _ = await task.result
    return value
  }
}
