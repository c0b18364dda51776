// SPDX-License-Identifier: Apache-2.0

import Components
import FoundationEssentials
import Mesh
import MeshAPI
import StatusAPI

/// Serves Weave Net's HTTP API. Programs parse its texts and errors, so both match Weave's.
struct WeaveAPI: Sendable {
  let service: any ControlService
  let now: @Sendable () -> Date

  static let routes: [APIRoute<Self>] = meshRoutes + addressRoutes + nameRoutes

  private static let meshRoutes: [APIRoute<Self>] = [
    .custom(API.status) { api, _, wantsJSON in
      let status: StatusReport = await api.service.status()
      if wantsJSON { return try .json(status) }
      guard let mesh = await api.service.meshReport() else { return .text(TextReport.text(status)) }
      let report = WeaveRouterReport(mesh, status: status, macs: [], now: api.now())
      return .text(WeaveCompatibleRenderer.status(report, version: status.version))
    },
    .on(API.briefStatus) { api, _ in await api.service.status().brief },
    .custom(API.listConnections) { api, _, wantsJSON in
      let mesh: MeshReport = try await api.mesh()
      if wantsJSON {
        return try .json(ConnectionReport.all(in: mesh, security: await api.service.security()))
      }
      let report = WeaveRouterReport(
        mesh, status: await api.service.status(), macs: [], now: api.now())
      return .text(WeaveCompatibleRenderer.connections(report))
    },
    .on(API.listPaths) { api, _ in
      // Fails without a mesh. The status also has the members that are out of reach.
      _ = try await api.mesh()
      return await api.service.status().mesh?.paths ?? []
    },
    .negotiated(API.listPeers, text: WeaveCompatibleRenderer.peers) { api, _ in
      MeshPeerReport.all(in: try await api.mesh())
    },
    .negotiated(API.listTargets, text: WeaveCompatibleRenderer.targets) { api, _ in
      try await api.mesh().targets
    },
    .custom(API.report) { try await $0.report(formats: $1, wantsJSON: $2) },
    .on(API.connect) { try await $0.service.connect($1) },
    .on(API.forget) { try await $0.service.forget($1) },
  ]

  private func report(formats: [String], wantsJSON: Bool) async throws -> APIResponse {
    guard formats.count == 1 || wantsJSON else {
      throw ServiceError(.invalidRequest, "error: must supply one format parameter")
    }
    let report: OrderedJSON = WeaveRouterReport(
      try await mesh(), status: await service.status(), macs: await service.macs(),
      names: await service.names(withRemoved: true), now: now()
    ).weaveReport
    if let format = formats.first {
      return .text(try GoTemplate(format).text(of: report) + "\n")
    }
    return APIResponse(contentType: "application/json", body: Data((report.written + "\n").utf8))
  }

  private func mesh() async throws(ControlPlaneError) -> MeshReport {
    guard let mesh = await service.meshReport() else { throw .noMesh }
    return mesh
  }
}
