// SPDX-License-Identifier: Apache-2.0

import Inet
import FoundationEssentials
import APICore
import Config
import ContainerRuntimeAPI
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
  /// No response may contain a secret other than a container's label. The only side effects are
  /// flow recording and watching for changes, which both expire.
  static let readRequests: [RequestMetadata] = [
    API.status.metadata, API.listMACs.metadata, API.listConnections.metadata,
    API.listPeers.metadata, API.listTargets.metadata, API.allocation.metadata, API.names.metadata,
    API.listAttachments.metadata, API.listAllAttachments.metadata, API.listHostAttachments.metadata,
    API.locate.metadata,
    API.listFlows.metadata, API.summarizeFlows.metadata, API.startRecording.metadata,
    API.diagnose.metadata, API.testPolicies.metadata, API.checkHost.metadata,
    API.pageSnapshot.metadata, API.listPaths.metadata, API.listContainers.metadata,
    API.listGroups.metadata, API.briefStatus.metadata,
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
    // This host has asked for the notice, and its response reveals nothing.
    if isListed(in: [API.noteContainerChange.metadata]) { return nil }
    if isListed(in: Self.readRequests) {
      return access == .off ? "does not answer other hosts; \(advice(.read))" : nil
    }
    guard isListed(in: Self.captureRequests) else { return HostFailure.notServed.message }
    return access == .capture ? nil : "does not allow captures by other hosts; \(advice(.capture))"
  }
}

extension RemoteRequest {
  /// Returns the only request that is served to a limited host, for the networks that the host was
  /// given, whichever it has named. Returns nil for any other request.
  func confined(to networks: [String], of host: PeerName) -> RemoteRequest? {
    guard method == "POST", target == API.listContainers.metadata.path, !networks.isEmpty,
      let asked = try? JSONCoding.decode(ContainerListRequest.self, from: Data(body)),
      let json = try? JSONCoding.compact(
        ContainerListRequest(networks: networks, version: asked.version, watcher: host))
    else { return nil }
    return RemoteRequest(method: method, target: target, body: Array(json))
  }
}
