// SPDX-License-Identifier: Apache-2.0

package import DNSAPI
package import ForwardingAPI
package import HostAPI
package import IPAMAPI
package import Inet
package import MeshAPI
package import ServiceAPI

/// The response to `GET /status`.
package struct StatusReport: Codable, Sendable, Equatable, ProblemReporting {
  package var version: String
  package var hostName: String
  package var uptimeSeconds: UInt64
  /// Current errors with suggested fixes.
  package var problems: [String]
  package var problemDetails: [Problem]?
  /// Nil from versions before 0.8.
  package var datapath: DatapathReport?
  package var underlay: UnderlayReport
  /// The container MTU in bytes: by default the underlay MTU minus encapsulation overhead.
  package var overlayMTU: UInt32
  /// The workers that have run since the daemon's start.
  package var workers: [WorkerReport]
  /// The most workers that can be active. Nil from versions before 0.7, as is `workerMoves`.
  package var workerCeiling: UInt32?
  /// How often flows have moved between workers.
  package var workerMoves: UInt64?
  /// How often a polled queue has moved between workers. Nil from versions before 0.8.
  package var queueMoves: UInt64?
  package var ports: [PortReport]
  /// All configured VXLAN endpoints.
  package var endpoints: [VTEPReport]
  package var macs: MACCountReport
  /// The state of the forwarding tables; nil from older daemons.
  package var tables: ForwardingTablesReport?
  /// Connection tracking; nil if no policy or service needs it on this host.
  package var filter: ConntrackReport?
  package var budget: MemoryBudgetReport
  /// Nil if the mesh is disabled.
  package var mesh: MeshSummaryReport?
  /// How peers see this host's mesh port; nil until a neighbour has reported the address.
  package var nat: NATReport?
  /// The IPAM status; nil if the mesh or IPAM is disabled.
  package var allocation: AllocationReport?
  /// The DNS status without records; nil if DNS is disabled.
  package var names: DNSStatusReport?
  /// The counts of cluster-wide policies and services; nil if there are none.
  package var cluster: ClusterReport?
  /// Nil if the configured datapath does not use the kernel fast path.
  package var fastPath: FastPathReport?
  /// Whether Docker integration is enabled; nil from older daemons.
  package var docker: Bool?
  /// The subnets into which this host routes for other machines; nil if there are none.
  package var gateways: [IPv4Prefix]?
  /// The multicast groups with a listener here or on a neighbour. Nil from versions before 0.8.
  package var multicastGroups: Int?
  package var losses: ResourceLossReport
  package var frames: FrameAccountingReport
  /// All drop reasons, including those with a zero count.
  package var drops: [DropReport]

  package init(
    version: String = Version.text, hostName: String, uptimeSeconds: UInt64,
    problems: [String] = [], underlay: UnderlayReport, overlayMTU: UInt32,
    workers: [WorkerReport], ports: [PortReport], endpoints: [VTEPReport],
    macs: MACCountReport, budget: MemoryBudgetReport, mesh: MeshSummaryReport? = nil,
    allocation: AllocationReport? = nil, names: DNSStatusReport? = nil,
    losses: ResourceLossReport = ResourceLossReport(),
    frames: FrameAccountingReport, drops: [DropReport]
  ) {
    self.version = version
    self.hostName = hostName
    self.uptimeSeconds = uptimeSeconds
    self.problems = problems
    self.underlay = underlay
    self.overlayMTU = overlayMTU
    self.workers = workers
    self.ports = ports
    self.endpoints = endpoints
    self.macs = macs
    self.budget = budget
    self.mesh = mesh
    self.allocation = allocation
    self.names = names
    self.losses = losses
    self.frames = frames
    self.drops = drops
  }

  package var brief: BriefStatusReport {
    BriefStatusReport(
      version: version, uptimeSeconds: uptimeSeconds, problems: problems,
      containers: ports.count { $0.kind == .container }, overlayMTU: overlayMTU,
      connections: mesh?.connections ?? [:])
  }

  private enum CodingKeys: String, CodingKey {
    case version, problems, underlay, workers, ports, endpoints, macs, budget, mesh, nat, datapath
    case allocation, names, losses, frames, drops, tables, filter, cluster, docker, gateways
    case workerCeiling = "worker_ceiling"
    case workerMoves = "worker_moves"
    case queueMoves = "queue_moves"
    case fastPath = "fast_path"
    case multicastGroups = "multicast_groups"
    case problemDetails = "problem_details"
    case hostName = "host_name"
    case uptimeSeconds = "uptime_seconds"
    case overlayMTU = "overlay_mtu"
  }
}

/// The response to `GET /status/brief`, whose size does not grow with the cluster.
package struct BriefStatusReport: Codable, Sendable, Equatable {
  package var version: String
  package var uptimeSeconds: UInt64
  package var problems: [String]
  package var containers: Int
  package var overlayMTU: UInt32
  /// Non-zero connection counts by state.
  package var connections: [String: Int]

  private enum CodingKeys: String, CodingKey {
    case version, problems, containers, connections
    case uptimeSeconds = "uptime_seconds"
    case overlayMTU = "overlay_mtu"
  }
}

/// Resources lost to external changes since the daemon started.
package struct ResourceLossReport: Codable, Sendable, Equatable {
  /// Attachments whose container or veth disappeared without a detach.
  package var attachments: UInt64
  /// Addresses removed from container interfaces by other processes.
  package var addresses: UInt64
  /// Underlay outages, including reopening after a change.
  package var underlay: UInt64

  package init(attachments: UInt64 = 0, addresses: UInt64 = 0, underlay: UInt64 = 0) {
    self.attachments = attachments
    self.addresses = addresses
    self.underlay = underlay
  }
}
