// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import HostNetwork
internal import APICore
internal import APIServer
internal import Components
internal import ControlPlane
internal import Discovery
internal import FoundationEssentials
internal import HTTPServer
internal import IPAMAPI
internal import Inet
internal import Logging
internal import NIOHTTP1
internal import Queries
internal import Store

/// Connects the cluster's Docker socket to the daemon.
struct DaemonDiscovery: DiscoveryEnvironment {
  let control: ControlPlane
  let queries: QueryExchange
  let socketPath: String
  let group: Int?
  let outages: AuxiliaryServerErrors
  let limitLog: RecentlyLimitedClients
  let shutdown: ShutdownDeadline
  let logger: Logger

  var outage: String? { outages.problem(of: socketPath) }

  var isTakenOver: Bool {
    DescriptorPassingSocket.listener(at: socketPath).map { $0 != getpid() } ?? false
  }

  func hosts() async -> DiscoveryHosts {
    let cluster: ClusterHosts = await control.clusterHosts()
    let living: Set<PeerName> = cluster.living
    func presence(of host: PeerName) -> DiscoveryHosts.Presence {
      if living.contains(host) { return .connected }
      return cluster.forwarding.contains(host) ? .restarting : .absent
    }
    return DiscoveryHosts(
      local: cluster.local, all: Dictionary(cluster.all.map { ($0, presence(of: $0.name)) }) { $1 },
      outages: cluster.outages)
  }

  func networkNames() async -> [IPv4Prefix: String] {
    Dictionary(await control.networkReports().map { ($0.subnet, $0.name) }, uniquingKeysWith: min)
  }

  func ask(_ host: PeerName, _ request: RemoteRequest) async -> Result<Data, HostFailure> {
    guard await control.isMeshAuthenticated else { return .failure(.openMesh) }
    let result = await queries.ask([host: request], skipsSilent: false)[host]
    return result?.flatMap(\.json) ?? .failure(.disconnected)
  }

  func save(_ record: SavedDiscovery?) async throws {
    try await control.save(record: StoreChange(.discovery, SavedDiscovery.recordName, record))
  }

  func serve(_ route: @escaping @Sendable (HTTPRequestHead) -> RequestHandler) async {
    var retrying = AuxiliaryServer(key: socketPath, outages: outages, logger: logger) { onRunning in
      var server = ControlServer(
        socketPath: socketPath, logger: logger, onRunning: onRunning, route: route)
      (server.limitLog, server.shutdown) = (limitLog, shutdown)
      (server.isDirectoryShared, server.group) = (true, group)
      // The previous daemon answers until this one does.
      server.replacesListener = true
      try await server.run()
    }
    retrying.advice = "if Docker made a directory there for a mount, delete that directory"
    await retrying.run()
    outages.record(nil, of: socketPath)
  }
}
