// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import Glibc

/// Repeats requests until a deadline, also while weftd starts or is being replaced.
struct DaemonPoller {
  private let socketPath: String
  var deadline: ContinuousClock.Instant

  init(_ daemon: DaemonSocketOptions, seconds: Int) {
    socketPath = daemon.client.socketPath
    deadline = .now + .seconds(seconds)
  }

  /// Returns the first answer that `isDone` accepts, or else the last one.
  func poll<Output>(
    _ request: APIRequest<Void, Output>, until isDone: (Output) -> Bool
  ) throws(APIClientError) -> Output {
    while true {
      let client = APIClient(socketPath: socketPath, timeout: max(deadline - .now, .seconds(5)))
      do {
        let output: Output = try client.call(request)
        if isDone(output) || .now >= deadline { return output }
      } catch {
        switch error {
        case .notRunning, .broken, .refused(503, _): if .now >= deadline { throw error }
        default: throw error
        }
      }
      usleep(100_000)
    }
  }

  /// Like `poll`; an error has been printed when this throws.
  func call<Output>(
    _ request: APIRequest<Void, Output>, until isDone: (Output) -> Bool = { _ in true }
  ) throws -> Output {
    do { return try poll(request, until: isDone) } catch { throw ErrorReporter.exit(error) }
  }
}
