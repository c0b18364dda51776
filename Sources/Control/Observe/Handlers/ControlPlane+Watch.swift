// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Waiting
package import Components
internal import Config
internal import Forwarding
internal import ForwardingComponents
internal import HostNetwork
internal import IPAM
internal import Inet
internal import MeshComponents
internal import PolicyComponents
internal import Replication
package import Watching

// Support for flow monitoring and packet capture.
extension ControlPlane {
  /// The producers of flow and capture data: the workers and, optionally, the kernel fast path.
  package nonisolated var watchers: (workerCount: Int, hasKernel: Bool) {
    (dependencies.engine.scalingStatus.ceiling, dependencies.engine.kernelTable != nil)
  }

  /// The total number of captured frames lost because the kernel's ring was full.
  package nonisolated var captureLostCount: UInt64 { dependencies.engine.captureLostCount }

  package var hasReportOnlyPolicies: Bool {
    !dispatcher.cluster.replicator.currentView.reportOnlyPolicies.isEmpty
  }

  /// Also returns on cancellation or a stop.
  package func awaitReportOnlyPolicies() async {
    _ = await waiters.wait(timeout: nil) { self.isStopping || self.hasReportOnlyPolicies }
  }

  /// Replaces the data plane's flow monitoring and capture targets.
  package func watch(_ watch: FlowAndCaptureSinks) throws(ControlPlaneError) {
    guard !isStopping else { throw .stopping }
    do { try dependencies.engine.watch(watch) } catch { throw .engine(error) }
  }

  /// Returns the current labels for flows. Each call keeps hosts announcing their containers.
  package func flowLabels() -> FlowDisplayNames {
    changeUnlessStopping { $1.send(.replicator(.membersWanted)) }
    let view: ClusterView = dispatcher.cluster.replicator.currentView
    let located: [EndpointIndex: PeerName] = dispatcher.tables.names.peers
    var nicknames: [PeerName: String] = [:]
    for peer in view.hostEntries.map(\.peer) + located.values {
      nicknames[peer] = dispatcher.peers?.nickname(of: peer)
    }
    let options: ControlPlaneOptions = dispatcher.options
    return FlowDisplayNames(
      view: view, names: dispatcher.traceNames, namePort: options.names?.config.port,
      peers: located,
      nicknames: nicknames, hostName: options.mesh?.nickname ?? options.hostName,
      resolvedNames: dispatcher.cluster.egress.resolvedNames, limitedHosts: limitedHostReports,
      allocationRange: options.allocation?.settings.range)
  }

  /// Returns the new connections of secondary interfaces and queries of the resolver, which the
  /// flow table lacks. `query` is the name of a DNS query, and `now` the flow table's time.
  ///
  /// The first call starts the logging with the next change, such as that of `flowLabels`.
  package func takeLoggedFlows(
    at now: UInt64
  ) -> (flows: [(flow: Flow, query: String?)], lostCount: UInt64) {
    guard !isStopping else { return ([], 0) }
    let (connections, lostCount) = dispatcher.secondaryInterfaces.takeConnections()
    let all: [LoggedConnection] = connections + dispatcher.cluster.egress.takeQueries()
    let flows: [(Flow, String?)] = all.sorted { $0.age > $1.age }.enumerated().map { index, one in
      let age = UInt64(clamping: one.age.attoseconds / 1_000_000_000)
      // No slot of the flow table is that high.
      let flow = Flow(
        from: one.client, to: one.server, transport: one.transport,
        isRefused: one.outcome == .refused, isAnswered: one.outcome == .answered,
        at: now - min(now, age), slot: .max - UInt32(index))
      return (flow, one.query)
    }
    return (flows, lostCount)
  }

  /// Why `takeLoggedFlows` may be leaving refusals out.
  package var refusedFlowsWarning: String? {
    dispatcher.secondaryInterfaces.refusalProblem?.message
  }

  /// Like `flowLabels()`, but first gives other hosts time to announce their containers.
  package func completeFlowLabels() async -> FlowDisplayNames {
    try? await activateReplication()
    return flowLabels()
  }
}
