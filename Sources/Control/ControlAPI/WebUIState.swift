// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import Flows
import Inet
import Mesh
import Reports

/// The data that the web UI displays. Not a stable API.
struct WebUIState: Encodable {
  struct Host: Encodable {
    let name: PeerName
    let nickname: String
    /// The peers with a working link, as indices into `hosts` for compactness: 100 hosts have 9,900
    /// links.
    let links: [Int]
  }

  /// A local container.
  struct Container: Encodable {
    let title: String
    let attachment: AttachmentReport
  }

  /// The maximum number of rows in the flow summary.
  private static let flowCountMax: Int = 200
  /// How long flow recording stays on after each poll by the UI.
  private static let recordingSeconds: UInt64 = 600

  let status: StatusReport
  /// The local host comes first. Empty if the mesh is disabled.
  let hosts: [Host]
  let connections: [ConnectionReport]
  let containers: [Container]
  let services: [BalancedServiceReport]
  let flows: FlowQueryResponse

  init(of service: any ControlService & ServiceReporting & FlowMonitoringService) async {
    await service.requestSilentLinks()
    // Slower replies appear in the next poll.
    try? await Task.sleep(for: .milliseconds(100))
    flows = await service.flowSummary(
      FlowQuery(count: Self.flowCountMax), recordingFor: Self.recordingSeconds)
    services = await service.balancedServices()
    containers = await service.attachments().map { Container(title: $0.title, attachment: $0) }
    let mesh: MeshReport? = await service.meshReport()
    let security: [PeerName: EncryptionReport] = await service.security()
    let all: [ConnectionReport]? = mesh.map { ConnectionReport.all(in: $0, security: security) }
    connections = all?.filter { !$0.isSelfConnection } ?? []
    let peers = mesh?.peers ?? []
    let places: [PeerName: Int] = Dictionary(zip(peers.map(\.name), 0...)) { first, _ in first }
    hosts = peers.map { peer in
      let silent: Set<PeerName> = Set(mesh?.silentLinks[peer.name] ?? [])
      let working = peer.connections.filter { $0.isEstablished && !silent.contains($0.peer) }
      return Host(
        name: peer.name, nickname: peer.nickname, links: working.compactMap { places[$0.peer] })
    }
    // Fetch last, because the UI uses the response time as the counters' timestamp.
    status = await service.status()
  }
}

extension WebUIAccess {
  /// The response of `GET /ui`.
  package var report: [String: String] { ["url": url] }
}
