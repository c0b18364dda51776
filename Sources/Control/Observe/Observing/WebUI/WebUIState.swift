// SPDX-License-Identifier: Apache-2.0

import APIServer
import Components
import ControlPlane
import Flows
import Inet
import Mesh
import MeshAPI
import ServiceAPI

/// What the web UI shows of the cluster without asking other hosts. Not a stable API.
struct WebUIState: Encodable {
  struct Host: Encodable {
    let name: PeerName
    let nickname: String
    /// The peers with a working link, as indices into `hosts` to keep 100 × 99 links compact.
    let links: [Int]
  }

  /// The local host comes first. Empty if the mesh is disabled.
  let hosts: [Host]
  let connections: [ConnectionReport]
  let services: [BalancedServiceReport]
  let limited: [LimitedHostReport]

  init(of service: any ObservedService) async {
    // The replies appear in the next poll.
    await service.control.requestSilentLinks()
    services = await service.control.balancedServices()
    limited = await service.control.limitedHostReports
    let mesh: MeshReport? = await service.meshReport()
    connections = await service.peerConnections(in: mesh)
    let peers = mesh?.peers ?? []
    let places: [PeerName: Int] = Dictionary(zip(peers.map(\.name), 0...)) { first, _ in first }
    hosts = peers.map { peer in
      let silent: Set<PeerName> = Set(mesh?.silentLinks[peer.name] ?? [])
      let working = peer.connections.filter { $0.isEstablished && !silent.contains($0.peer) }
      return Host(
        name: peer.name, nickname: peer.nickname, links: working.compactMap { places[$0.peer] })
    }
  }
}

extension ControlService {
  func peerConnections(in mesh: MeshReport?) async -> [ConnectionReport] {
    guard let mesh else { return [] }
    return await ConnectionReport.all(in: mesh, security: security()).filter {
      !$0.isSelfConnection
    }
  }
}
