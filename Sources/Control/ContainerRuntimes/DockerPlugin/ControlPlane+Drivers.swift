// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import ControlPlane
import Inet

// The control plane's requests in the terms of Docker's drivers.
extension ControlPlane {
  /// Like `release`, but succeeds if IPAM is disabled or the release is not yet persisted.
  func takeBack(_ address: IPv4Address?, of owner: Owner) async throws {
    do { _ = try await release(address, of: owner) } catch {
      guard error.serviceError.kind == .notFound || error.serviceError.isDone else { throw error }
    }
  }
}

/// Ignores the error for a change that was applied but not persisted. The store retries the write
/// and reports the problem in the status.
func ignoringUnsaved(
  isolation: isolated (any Actor)? = #isolation, _ body: () async throws -> Void
) async throws {
  do { try await body() } catch ControlPlaneError.notSaved {}
}
