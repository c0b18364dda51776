// SPDX-License-Identifier: Apache-2.0

import Components
import ControlPlane
import DNSAPI
import HostAPI
import Inet

// The control plane's requests in the terms of Docker's drivers.
extension ControlPlane {
  /// Creates an endpoint's interface. Returns its name on the host and the name prefix that Docker
  /// should use after moving it into the container.
  ///
  /// `isSwarms` means that a Swarm manager owns the address. If the request names an interface, it
  /// is created directly in the container.
  func join(
    _ identifier: String, _ request: AttachRequest, isSwarms: Bool, mtu: Int?,
    hasCustomName: Bool = false
  ) throws -> (name: String, prefix: String) {
    var endpoint: DockerEndpoint = try Self.endpoint(identifier, isSwarms: isSwarms)
    endpoint.hasCustomName = hasCustomName
    try join(endpoint, request, mtu: mtu)
    return (endpoint.containerEnd, endpoint.interfacePrefix)
  }

  /// Deletes an endpoint's interface if it exists.
  func leave(_ identifier: String) throws { try leave(Self.endpoint(identifier)) }

  private static func endpoint(_ id: String, isSwarms: Bool = false) throws -> DockerEndpoint {
    guard let endpoint = DockerEndpoint(id, isSwarms: isSwarms) else {
      throw ServiceError(.invalidRequest, "invalid endpoint ID '\(id.prefix(64))'")
    }
    return endpoint
  }

  /// Adds a DNS name for a container, scoped to the network of each address.
  func addAlias(_ request: DNSRecordRequest) async throws {
    _ = try await addNames(request, isCommon: false)
  }

  /// Like `release`, but succeeds if IPAM is disabled or the release is not yet persisted.
  func takeBack(_ address: IPv4Address?, of holder: String) async throws {
    do { _ = try await release(address, of: holder) } catch {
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
