// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Glibc
internal import HTTPServer
internal import Synchronization

/// Runs the daemon's long-lived tasks, and stops them in reverse order.
struct ServiceRunner {
  /// Runs until its task is cancelled.
  typealias Service = @Sendable () async throws -> Void

  var services: [Service]
  let shutdown: ShutdownDeadline

  /// Stops all services on SIGTERM or SIGINT, or when one ends; rethrows a service's error.
  func run() async throws {
    let signals = await SignalStream(SIGTERM, SIGINT)
    let tasks: [Task<Void, any Error>] = services.map { service in
      Task {
        defer { signals.finish() }
        try await service()
      }
    }
    for await _ in signals.events { break }
    shutdown.start()
    for task in tasks.reversed() {
      task.cancel()
      _ = await task.result
    }
    for task in tasks { try await task.value }
  }
}

/// Delivers signals as events, in place of their default action.
struct SignalStream: Sendable {
  let events: AsyncStream<Void>
  private let continuation: AsyncStream<Void>.Continuation

  /// Returns once the signals are being caught.
  init(_ numbers: Int32...) async {
    (events, continuation) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    let sources: Mutex<[any DispatchSourceSignal]> = Mutex([])
    for number in numbers {
      await withCheckedContinuation { [continuation] registered in
        sources.withLock {
          let source = DispatchSource.makeSignalSource(signal: number, queue: .global())
          source.setEventHandler { continuation.yield() }
          source.setRegistrationHandler { registered.resume() }
          source.activate()
          $0.append(source)
        }
      }
    }
    continuation.onTermination = { _ in sources.withLock { for source in $0 { source.cancel() } } }
  }

  func finish() { continuation.finish() }
}
