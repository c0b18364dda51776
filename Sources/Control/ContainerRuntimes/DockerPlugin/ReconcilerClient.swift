// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerComponents
import ControlPlane

/// Runs closures on the control plane, with the part of the reconciler that follows Docker.
struct ReconcilerClient: Sendable {
  let control: ControlPlane
  /// The name of Weft's drivers in Docker.
  let driver: String
  let links: NamespaceSymlinks

  func read<Value: Sendable>(_ body: @Sendable (DockerContainers) -> Value) async -> Value {
    await control.readContainers { body($0.docker(driver: driver, links: links)) }
  }

  func tell(_ body: @Sendable (DockerContainers) -> Void) async {
    await control.tellReconciler { body($0.docker(driver: driver, links: links)) }
  }

  func change<Value: Sendable>(
    _ body: @Sendable (DockerContainers) throws -> Value
  ) async throws -> Value {
    try await control.changeContainers { try body($0.docker(driver: driver, links: links)) }
  }

  func ask<Value: Sendable>(
    _ body: @Sendable (DockerContainers, @escaping Reply<Value>) -> Void
  ) async throws -> Value {
    try await control.askReconciler { body($0.docker(driver: driver, links: links), $1) }
  }
}

/// Turns the outcome of an effect into a value for the reconciler.
func outcome<Value>(
  isolation: isolated (any Actor)? = #isolation, of body: () async throws -> Value
) async -> Result<Value, ServiceError> {
  do { return .success(try await body()) } catch { return .failure(ServiceError(error)) }
}
