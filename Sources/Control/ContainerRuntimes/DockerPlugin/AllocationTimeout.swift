// SPDX-License-Identifier: Apache-2.0

/// Runs an address allocation, which may wait for other peers, with a timeout. The default is
/// slightly shorter than Docker's own.
func withAllocationTimeout<Value: Sendable>(
  _ limit: Duration = .seconds(20), _ body: @escaping @Sendable () async throws -> Value
) async throws -> Value {
  try await withThrowingTaskGroup(of: Value?.self) { group in
    group.addTask { try await body() }
    group.addTask {
      try? await Task.sleep(for: limit)
      return nil
    }
    defer { group.cancelAll() }
    if let value = try await group.next() ?? nil { return value }
    // The cancelled allocation throws an error that says what it was waiting for.
    group.cancelAll()
    guard let value = try await group.next() ?? nil else { throw CancellationError() }
    return value
  }
}
