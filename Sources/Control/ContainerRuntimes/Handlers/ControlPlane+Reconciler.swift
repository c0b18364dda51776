// SPDX-License-Identifier: Apache-2.0

package import APICore
internal import Components
package import ContainerComponents

// How the adapters of Docker and podman reach the reconciler.
extension ControlPlane {
  /// `body` must change nothing.
  package func readContainers<Value: Sendable>(
    _ body: @Sendable (ContainerReconciler) -> Value
  ) -> Value {
    body(dispatcher.reconciler)
  }

  /// For facts and results, which have no client to refuse.
  package func tellReconciler(_ body: @Sendable (ContainerReconciler) -> Void) {
    changeUnlessStopping { dispatcher, _ in dispatcher.reconcile(body) }
  }

  package func changeContainers<Value: Sendable>(
    _ body: @Sendable (ContainerReconciler) throws -> Value
  ) throws -> Value {
    try change { dispatcher, _ in Result { try dispatcher.reconcile(body) } }.get()
  }

  /// Waits for the reply, which the reconciler gives within its own timeouts.
  package func askReconciler<Value: Sendable>(
    _ body: @Sendable (ContainerReconciler, @escaping Reply<Value>) -> Void
  ) async throws -> Value {
    var answer: Result<Value, ServiceError>?
    try change { dispatcher, _ in dispatcher.reconcile { body($0) { answer = $0 } } }
    try await wait(for: "a container's setup", timeout: nil) { _ in answer != nil }
    guard let answer else { throw ControlPlaneError.stopping }
    return try answer.get()
  }

  /// Waits for work for Docker's adapter. Returns nil if weftd stops or the task is cancelled.
  package func nextRuntimeEffects() async -> [RuntimeEffect]? {
    do { try await wait(for: "work", timeout: nil) { $0.reconciler.hasEffects } } catch {
      return nil
    }
    return dispatcher.reconciler.takeEffects()
  }

  /// Returns once the reconciler's records are on disk, or their write has failed.
  package func saveContainers() async throws {
    do { try await waitUntilSaved() } catch .notSaved {
      // The store retries the write, and reports it in the status.
    }
  }

  package var containerProblems: [Problem] { dispatcher.reconciler.problems }
}
