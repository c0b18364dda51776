// SPDX-License-Identifier: Apache-2.0

internal import Dispatch

/// Runs a blocking call without occupying a thread of the cooperative pool.
package func onThread<Value: Sendable, Failure: Error>(
  _ body: @escaping @Sendable () throws(Failure) -> Value
) async throws(Failure) -> Value {
  let result: Result<Value, Failure> = await withCheckedContinuation { continuation in
    // A private serial queue always gets a thread, however many other calls are blocked.
    DispatchQueue(label: "weft.blocking").async {
      continuation.resume(returning: Result(catching: body))
    }
  }
  return try result.get()
}
