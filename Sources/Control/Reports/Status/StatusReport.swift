// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The whole daemon at one moment: the answer to `GET /status`.
package struct StatusReport: Codable, Sendable, Equatable {
  /// The daemon's version.
  package var version: String
  /// The host's name.
  package var hostName: String
  /// Seconds since the daemon started.
  package var uptimeSeconds: UInt64
  /// What is wrong with the host and what to do about it, a sentence each; empty if nothing is.
  package var problems: [String]
  /// The outer network.
  package var underlay: UnderlayReport
  /// The MTU containers get, in bytes: the underlay's less the outer headers.
  package var overlayMTU: UInt32
  /// All workers, by index.
  package var workers: [WorkerReport]
  /// All ports, by index.
  package var ports: [PortReport]
  /// All configured VXLAN endpoints.
  package var endpoints: [EndpointReport]
  /// The MAC table.
  package var macs: MACCountReport
  /// The forwarding tables; nil from a daemon that does not tell.
  package var tables: TableReport?
  /// Tracked connections; nil without a filter or a frontend on this host.
  package var filter: ConntrackReport?
  /// What the data plane holds and may hold.
  package var budget: MemoryBudgetReport
  /// The mesh; nil if there is none.
  package var mesh: MeshSummaryReport?
  /// How addresses are given out; nil without a mesh, or if the configuration wants none.
  package var allocation: AllocationReport?
  /// The names of containers, without the names themselves; nil if none are kept.
  package var names: DNSStatusReport?
  /// Policies and the services of all hosts; nil if there are none.
  package var cluster: ClusterReport?
  /// What the kernel carries; nil if the configuration wants the engine alone.
  package var fastPath: FastPathReport?
  /// Whether it works with Docker; nil from a daemon that does not tell.
  package var docker: Bool?
  /// What was taken from the daemon by others.
  package var losses: ResourceLossReport
  /// What became of all frames.
  package var frames: FrameReport
  /// Every drop reason, also those that never happened.
  package var drops: [DropReport]

  /// Puts the parts together.
  package init(
    version: String = Version.text, hostName: String, uptimeSeconds: UInt64,
    problems: [String] = [], underlay: UnderlayReport, overlayMTU: UInt32,
    workers: [WorkerReport], ports: [PortReport], endpoints: [EndpointReport],
    macs: MACCountReport, budget: MemoryBudgetReport, mesh: MeshSummaryReport? = nil,
    allocation: AllocationReport? = nil, names: DNSStatusReport? = nil,
    losses: ResourceLossReport = ResourceLossReport(),
    frames: FrameReport, drops: [DropReport]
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
    case version, problems, underlay, workers, ports, endpoints, macs, budget, mesh
    case allocation, names, losses, frames, drops, tables, filter, cluster, docker
    case fastPath = "fast_path"
    case hostName = "host_name"
    case uptimeSeconds = "uptime_seconds"
    case overlayMTU = "overlay_mtu"
  }
}

/// What the kernel carries for the engine.
package struct FastPathReport: Codable, Sendable, Equatable {
  /// Frames that it has carried; they are among those that were received, and those sent.
  package var carried: UInt64
  /// Frames and GSO packets of containers that found no room on their way to the workers.
  package var lost: UInt64
  /// The hosts to which and from which it carries frames now.
  package var hosts: [UnderlayAddress]
  /// Why it carries less than it could, or nothing; empty if it does not.
  package var reason: String

  /// Describes it.
  package init(
    carried: UInt64 = 0, lost: UInt64 = 0, hosts: [UnderlayAddress] = [], reason: String = ""
  ) {
    self.carried = carried
    self.lost = lost
    self.hosts = hosts
    self.reason = reason
  }
}

/// The connections that are tracked for policies and services.
package struct ConntrackReport: Codable, Sendable, Equatable {
  /// Entries of the table, up to a second ago.
  package var entries: UInt64
  /// Entries that it has room for.
  package var limit: UInt64
  /// Frames of connections that were refused, by the rule's name.
  package var refused: [String: UInt64]
  /// What is not as it should be.
  package var problem: String?

  /// Describes them.
  package init(entries: UInt64, limit: UInt64, refused: [String: UInt64], problem: String?) {
    self.entries = entries
    self.limit = limit
    self.refused = refused
    self.problem = problem
  }

  /// `refused`, the most first.
  package var ranking: [(key: String, value: UInt64)] {
    refused.sorted { ($1.value, $0.key) < ($0.value, $1.key) }
  }
}

/// What was taken from the daemon while it ran; all counted since it started.
package struct ResourceLossReport: Codable, Sendable, Equatable {
  /// Attachments that ended without a detach: the container, its interface or either end went away.
  package var attachments: UInt64
  /// Addresses that somebody took off containers' interfaces.
  package var addresses: UInt64
  /// Times that the underlay could not be used for a while, its reopening after a change included.
  package var underlay: UInt64

  /// Describes what was lost; nothing unless said.
  package init(attachments: UInt64 = 0, addresses: UInt64 = 0, underlay: UInt64 = 0) {
    self.attachments = attachments
    self.addresses = addresses
    self.underlay = underlay
  }
}

/// The forwarding tables that workers and the kernel read.
package struct TableReport: Codable, Sendable, Equatable {
  /// Snapshots that were published.
  package var snapshots: UInt64 = 0
  /// Seconds since the last one; there is another only when something has changed.
  package var ageSeconds: UInt64 = 0
  /// Hints of workers that found their ring full.
  package var hintsLost: UInt64 = 0
  /// Stations in the kernel's table; nil without a fast path.
  package var kernelStations: UInt64?

  /// Nothing yet.
  package init() {}

  private enum CodingKeys: String, CodingKey {
    case snapshots
    case ageSeconds = "age_seconds"
    case hintsLost = "hints_lost"
    case kernelStations = "kernel_stations"
  }
}
