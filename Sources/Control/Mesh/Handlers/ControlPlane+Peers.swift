// SPDX-License-Identifier: Apache-2.0

import APICore
package import Components
package import Forwarding
import ForwardingComponents
package import Inet
import Mesh
import MeshComponents

extension ControlPlane {
  /// The peer behind each remote location in the MAC table.
  package var peerLocations: [Location: PeerName] {
    Dictionary(dispatcher.tables.names.peers.map { (Location(peer: $0.key), $0.value) }) { $1 }
  }

  /// Asks neighbours which of their links miss heartbeats. Replies appear in subsequent reports.
  package func requestSilentLinks() {
    changeUnlessStopping { $1.send(.peers(.mesh(.silentLinksWanted))) }
  }

  /// Adds to or replaces the peers to dial. Each target is in `PeerTarget` syntax.
  package func connect(_ targets: [String], isReplacing: Bool) throws(ControlPlaneError) {
    if isStopping { throw .stopping }
    if isReset { throw .refused(.hostReset, Self.resetNotice) }
    guard dispatcher.peers != nil else { throw .noMesh }
    try change {
      $0.peers?.connect(targets, isReplacing: isReplacing, at: dependencies.clock(), &$1)
    }
  }

  /// Stops dialling these peers. Existing connections stay open.
  package func forget(_ targets: [String]) throws(ControlPlaneError) {
    if isStopping { throw .stopping }
    guard dispatcher.peers != nil else { throw .noMesh }
    try change { $0.peers?.forget(targets, at: dependencies.clock(), &$1) }
  }
}
