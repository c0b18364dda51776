// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import DNSAPI
import Flows
import ForwardingAPI
import HostAPI
import IPAMAPI
import MeshAPI
import Policy
import Queries
import StatusAPI

/// Decides which API requests other hosts may send through the mesh.
struct RemoteAccessPolicy {
  /// No response may contain a secret. The only side effect is flow recording, which expires.
  static let readRequests: [RequestMetadata] = [
    API.status.metadata, API.listMACs.metadata, API.listConnections.metadata,
    API.listPeers.metadata, API.listTargets.metadata, API.allocation.metadata, API.names.metadata,
    API.listAttachments.metadata, API.listHostAttachments.metadata, API.locate.metadata,
    API.listFlows.metadata, API.summarizeFlows.metadata, API.startRecording.metadata,
    API.diagnose.metadata, API.testPolicies.metadata, API.checkHost.metadata,
    API.pageSnapshot.metadata, API.listPaths.metadata,
  ]
  private static let captureRequests: [RequestMetadata] = [
    API.startCapture.metadata, API.capture.metadata, API.stopCapture.metadata,
    API.capturedFrames.metadata,
  ]

  /// For this host's own part of a query.
  static let local = RemoteAccessPolicy(access: .capture, isMeshAuthenticated: true)

  let access: PeerAccess
  let isMeshAuthenticated: Bool

  /// Returns nil if the request is allowed. `route` is nil for an unknown request.
  func refusal(of route: RequestMetadata?) -> String? {
    func isListed(in requests: [RequestMetadata]) -> Bool {
      requests.contains { $0.method == route?.method && $0.path == route?.path }
    }
    func advice(_ needed: PeerAccess) -> String {
      "set api.peer_access = \"\(needed.rawValue)\" in its configuration file and reload weftd"
    }
    guard isMeshAuthenticated else { return HostFailure.openMesh.message }
    if isListed(in: Self.readRequests) {
      return access == .off ? "does not answer other hosts; \(advice(.read))" : nil
    }
    guard isListed(in: Self.captureRequests) else {
      return "does not serve this request through the mesh; send it to that host's own socket"
    }
    return access == .capture ? nil : "does not allow captures by other hosts; \(advice(.capture))"
  }
}
