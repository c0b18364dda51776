// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The response to `GET /status`.
package struct StatusReport: Codable, Sendable, Equatable {
  package var version: String
  package var hostName: String
  package var uptimeSeconds: UInt64
  /// Current errors with suggested fixes.
  package var problems: [String]
  package var underlay: UnderlayReport
  /// The container MTU in bytes: by default the underlay MTU minus encapsulation overhead.
  package var overlayMTU: UInt32
  package var workers: [WorkerReport]
  package var ports: [PortReport]
  /// All configured VXLAN endpoints.
  package var endpoints: [VTEPReport]
  package var macs: MACCountReport
  /// Nil from older daemons.
  package var tables: ForwardingTablesReport?
  /// Connection tracking; nil if no policy or service needs it on this host.
  package var filter: ConntrackReport?
  package var budget: MemoryBudgetReport
  /// Nil if the mesh is disabled.
  package var mesh: MeshSummaryReport?
  /// Nil until a neighbour has reported the source address of this host's datagrams.
  package var nat: NATReport?
  /// The IPAM status; nil if the mesh or IPAM is disabled.
  package var allocation: AllocationReport?
  /// The DNS status without records; nil if DNS is disabled.
  package var names: DNSStatusReport?
  /// Nil if there are no cluster-wide policies or services.
  package var cluster: ClusterReport?
  /// Nil if the configured datapath does not use the kernel fast path.
  package var fastPath: FastPathReport?
  /// Whether Docker integration is enabled; nil from older daemons.
  package var docker: Bool?
  /// The subnets into which this host routes for other machines; nil if there are none.
  package var gateways: [IPv4Prefix]?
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

  private enum CodingKeys: String, CodingKey {
    case version, problems, underlay, workers, ports, endpoints, macs, budget, mesh, nat
    case allocation, names, losses, frames, drops, tables, filter, cluster, docker, gateways
    case fastPath = "fast_path"
    case hostName = "host_name"
    case uptimeSeconds = "uptime_seconds"
    case overlayMTU = "overlay_mtu"
  }
}

/// The status of the kernel (tc BPF) fast path.
package struct FastPathReport: Codable, Sendable, Equatable {
  /// Frames forwarded in the kernel. They also count as received and sent.
  package var carried: UInt64
  /// Container frames and GSO packets dropped because the punt queue was full.
  package var lost: UInt64
  /// The remote hosts whose traffic currently uses the fast path.
  package var hosts: [UnderlayAddress]
  /// Why the fast path is limited or off; otherwise empty.
  package var reason: String

  package init(
    carried: UInt64 = 0, lost: UInt64 = 0, hosts: [UnderlayAddress] = [], reason: String = ""
  ) {
    self.carried = carried
    self.lost = lost
    self.hosts = hosts
    self.reason = reason
  }
}

/// The status of connection tracking for policies and services.
package struct ConntrackReport: Codable, Sendable, Equatable {
  /// The number of table entries, up to a second old.
  package var entries: UInt64
  /// The table's capacity.
  package var limit: UInt64
  /// Denied frames, by policy rule name.
  package var refused: [String: UInt64]
  package var problem: String?

  package init(entries: UInt64, limit: UInt64, refused: [String: UInt64], problem: String?) {
    self.entries = entries
    self.limit = limit
    self.refused = refused
    self.problem = problem
  }

  /// The `refused` counts in descending order.
  package var ranking: [(key: String, value: UInt64)] {
    refused.sorted { ($1.value, $0.key) < ($0.value, $1.key) }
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

/// The forwarding tables that workers and the kernel read.
package struct ForwardingTablesReport: Codable, Sendable, Equatable {
  /// The number of forwarding snapshots published.
  package var snapshots: UInt64 = 0
  /// The age of the latest snapshot. Snapshots are published only on change.
  package var ageSeconds: UInt64 = 0
  /// MAC learning events dropped because a worker's ring was full.
  package var hintsLost: UInt64 = 0
  /// The number of MAC addresses in the fast path table; nil without a fast path.
  package var kernelStations: UInt64?

  package init() {}

  private enum CodingKeys: String, CodingKey {
    case snapshots
    case ageSeconds = "age_seconds"
    case hintsLost = "hints_lost"
    case kernelStations = "kernel_stations"
  }
}
