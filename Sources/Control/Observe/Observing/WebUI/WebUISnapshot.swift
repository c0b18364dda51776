// SPDX-License-Identifier: Apache-2.0

import APIServer
import Flows
import ForwardingAPI
import FoundationEssentials
import HostAPI
import MeshAPI
import StatusAPI

/// One host's part of the web UI. The page of another version may read it, so only add fields.
struct WebUISnapshot: Encodable {
  struct Container: Encodable {
    let title: String
    let attachment: AttachmentReport
    /// The bytes that the container sent, and so its port received; nil without a port.
    let sentBytes: UInt64?
    let receivedBytes: UInt64?
  }

  /// How long flow recording stays on after each snapshot.
  private static let recordingSeconds: UInt64 = 600

  let hostName: String
  let version: String
  let uptimeSeconds: UInt64
  let problems: [String]
  let frames: FrameAccountingReport
  /// The number of frames forwarded by the kernel fast path.
  let kernelFrames: UInt64
  /// The bytes received on all ports together.
  let receivedBytes: UInt64
  let drops: [DropReport]
  /// The other hosts, including disconnected members; nil without a mesh.
  let peers: [PeerReference]?
  let connections: [ConnectionReport]
  let containers: [Container]
  let flows: CompactFlowTable

  init(of service: some ObservedService) async {
    // If recording fails, the status reports the reason.
    _ = try? await service.recorder.sendQuery(forSeconds: Self.recordingSeconds)
    flows = await CompactFlowTable(service.recorder.summary(FlowQuery(count: FlowQuery.countMax)))
    connections = await service.peerConnections(in: service.meshReport())
    let attachments: [AttachmentReport] = await service.attachments()
    // Fetch last, because the UI uses the response time as the counters' timestamp.
    let status: StatusReport = await service.status()
    (hostName, version, uptimeSeconds) = (status.hostName, status.version, status.uptimeSeconds)
    (problems, frames) = (status.problems, status.frames)
    peers = status.mesh?.paths?.map(\.peer)
    kernelFrames = status.fastPath?.carried ?? 0
    receivedBytes = status.ports.reduce(0) { $0 &+ $1.receivedBytes }
    drops = status.drops.filter { $0.frames > 0 }
    let ports: [String: [PortReport]] = Dictionary(grouping: status.ports, by: \.interface)
    containers = attachments.map {
      let port: PortReport? = ports[$0.hostInterface]?.first
      return Container(
        title: $0.title, attachment: $0, sentBytes: port?.receivedBytes,
        receivedBytes: port?.sentBytes)
    }
  }
}

extension APIRoute where Service: ObservedService {
  static var pageSnapshot: Self {
    .on(API.pageSnapshot) { service, _ in try await JSONCoding.compact(WebUISnapshot(of: service)) }
  }
}
