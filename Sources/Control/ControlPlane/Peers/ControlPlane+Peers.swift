// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import Inet
internal import Mesh

// Requests about peers.
extension ControlPlane {
  /// The peers that stations can be behind.
  package var peerLocations: [Location: PeerName] {
    Dictionary(dispatcher.tables.names.peers.map { (Location(peer: $0.key), $0.value) }) { $1 }
  }

  /// Has neighbours say which of their links are silent, for the reports of the next seconds.
  package func askForSilentLinks() { pass(.mesh(.silentLinksWanted)) }

  /// Is connected to these peers from now on, as well as to those before or, with `isReplacing`,
  /// instead of them; each is one that `PeerTarget` reads.
  package func connect(_ targets: [String], isReplacing: Bool) throws(ControlPlaneError) {
    if isStopping { throw .stopping }
    try dispatcher.connect(targets, isReplacing: isReplacing)
    settle()
  }

  /// Dials these peers no more; what is connected stays so.
  package func forget(_ targets: [String]) throws(ControlPlaneError) {
    if isStopping { throw .stopping }
    try dispatcher.forget(targets)
    settle()
  }
}
