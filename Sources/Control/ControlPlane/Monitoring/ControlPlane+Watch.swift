// SPDX-License-Identifier: Apache-2.0

internal import ClusterControl
internal import Config
internal import ControlEvents
internal import Forwarding
internal import HostControl
internal import Inet
internal import Mesh
internal import MeshControl
package import Watching

// What whoever records flows and captures frames needs of the control plane.
extension ControlPlane {
  /// Who writes into a watch: so many workers, and perhaps the kernel.
  package nonisolated var watchers: (workerCount: Int, hasKernel: Bool) {
    (dependencies.engine.workerCount, dependencies.engine.kernelTable != nil)
  }

  /// Frames that the kernel could not capture, as its ring was full, since the start.
  package nonisolated var captureLostCount: UInt64 { dependencies.engine.captureLostCount }

  /// Whether some policy only reports what it would refuse.
  package var hasReportOnlyPolicies: Bool {
    !dispatcher.cluster.directory.currentView.reportOnlyPolicies.isEmpty
  }

  /// Has the data plane record this from now on, and nothing else.
  package func watch(_ watch: MonitorTargets) throws(ControlPlaneError) {
    guard !isStopping else { throw .stopping }
    do { try dependencies.engine.watch(watch) } catch { throw .engine(error) }
  }

  /// What things are called now; hosts tell of their containers for as long as somebody asks.
  package func flowLabels() -> FlowLabels {
    send(.directory(.membersWanted))
    let view: ClusterView = dispatcher.cluster.directory.currentView
    let located: [EndpointIndex: PeerName] = dispatcher.tables.names.peers
    var nicknames: [PeerName: String] = [:]
    for peer in view.homes.map(\.peer) + located.values {
      nicknames[peer] = dispatcher.peers?.nickname(of: peer)
    }
    let options: ControlPlaneOptions = dispatcher.options
    return FlowLabels(
      view: view, names: dispatcher.traceNames, namePort: options.names?.config.port,
      peers: located,
      nicknames: nicknames, hostName: options.mesh?.nickname ?? options.hostName)
  }

  /// The same, but only after hosts that had not told of their containers have had time to.
  package func completeFlowLabels() async -> FlowLabels {
    try? await wakeDirectory()
    return flowLabels()
  }
}
