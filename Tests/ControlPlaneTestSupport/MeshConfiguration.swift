// SPDX-License-Identifier: Apache-2.0

package import Config
import MeshAPI

extension Configuration.Mesh {
  /// An empty `[mesh]` section on a host with this name.
  package init(nickname: String) {
    self = Configuration().mesh
    self.nickname = nickname
  }

  package mutating func setPeers(_ targets: [String]) {
    self.peers = targets.compactMap { PeerTarget($0) }
    precondition(self.peers.count == targets.count, "invalid peer in \(targets)")
  }
}
