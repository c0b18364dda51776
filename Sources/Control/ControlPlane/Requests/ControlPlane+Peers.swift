// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
package import Forwarding
internal import HostControl
package import Inet
internal import Mesh
internal import MeshControl

// Requests about peers.
extension ControlPlane {
  /// The peers that stations can be behind.
  package var peerLocations: [Location: PeerName] {
    Dictionary(dispatcher.tables.names.peers.map { (Location(peer: $0.key), $0.value) }) { $1 }
  }

  /// Has neighbours say which of their links are silent, for the reports of the next seconds.
  package func requestSilentLinks() { send(.peers(.mesh(.silentLinksWanted))) }

  /// Is connected to these peers from now on, as well as to those before or, with `isReplacing`,
  /// instead of them; each is one that `PeerTarget` reads.
  package func connect(_ targets: [String], isReplacing: Bool) throws(ControlPlaneError) {
    if isStopping { throw .stopping }
    guard let peers = dispatcher.peers else { throw .noMesh }
    dispatcher.run {
      peers.connect(targets, isReplacing: isReplacing, at: dependencies.clock(), &$0)
    }
    settle()
  }

  /// Dials these peers no more; what is connected stays so.
  package func forget(_ targets: [String]) throws(ControlPlaneError) {
    if isStopping { throw .stopping }
    guard let peers = dispatcher.peers else { throw .noMesh }
    dispatcher.run { peers.forget(targets, at: dependencies.clock(), &$0) }
    settle()
  }
}
