// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import Flows
import Inet
import Mesh
import Reports

/// All that the live page draws; only that page reads it, so it may change with it.
struct WebUIState: Encodable {
  /// A peer of the mesh.
  struct Host: Encodable {
    let name: PeerName
    let nickname: String
    /// With whom frames pass, by their places among all; a mesh of 100 has 9,900 of these.
    let links: [Int]
  }

  /// A container of this host.
  struct Container: Encodable {
    let title: String
    let attachment: AttachmentReport
  }

  /// Lines of the summary of flows that it has.
  private static let flowCountMax: Int = 200
  /// For how long flows are recorded after the page has asked.
  private static let recordingSeconds: UInt64 = 600

  let status: StatusReport
  /// This one first; none without a mesh.
  let hosts: [Host]
  let connections: [ConnectionReport]
  let containers: [Container]
  let services: [BalancedServiceReport]
  let flows: FlowPage

  init(of service: any ControlService & ServiceReporting & FlowMonitoringService) async {
    await service.requestSilentLinks()
    // Answers that take longer show the next time.
    try? await Task.sleep(for: .milliseconds(100))
    flows = await service.flowSummary(
      FlowQuery(count: Self.flowCountMax), recordingFor: Self.recordingSeconds)
    services = await service.balancedServices()
    containers = await service.attachments().map { Container(title: $0.title, attachment: $0) }
    let mesh: MeshReport? = await service.meshReport()
    let security: [PeerName: EncryptionReport] = await service.security()
    let all: [ConnectionReport]? = mesh.map { ConnectionReport.all(in: $0, security: security) }
    connections = all?.filter { !$0.isWithOurselves } ?? []
    let peers = mesh?.peers ?? []
    let places: [PeerName: Int] = Dictionary(zip(peers.map(\.name), 0...)) { first, _ in first }
    hosts = peers.map { peer in
      let silent: Set<PeerName> = Set(mesh?.silentLinks[peer.name] ?? [])
      let working = peer.connections.filter { $0.isEstablished && !silent.contains($0.peer) }
      return Host(
        name: peer.name, nickname: peer.nickname, links: working.compactMap { places[$0.peer] })
    }
    // Last, as the page takes the time of the answer for that of its counters.
    status = await service.status()
  }
}

extension WebUIAccess {
  /// The response of `GET /ui`.
  package var report: [String: String] { ["url": url] }
}
