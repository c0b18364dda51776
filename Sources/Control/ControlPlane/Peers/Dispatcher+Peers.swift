// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Mesh
internal import Reports

// Requests about peers.
extension Dispatcher {
  /// Is connected to these peers from now on, as well as to those before or, with `isReplacing`,
  /// instead of them.
  mutating func connect(_ targets: [String], isReplacing: Bool) throws(ControlPlaneError) {
    guard peers != nil else { throw .noMesh }
    var outbox = Outbox()
    let now = surroundings.clock()
    peers?.connect(targets, isReplacing: isReplacing, at: now, &outbox)
    pass(&outbox)
  }

  /// Dials these peers no more; what is connected stays so.
  mutating func forget(_ targets: [String]) throws(ControlPlaneError) {
    guard peers != nil else { throw .noMesh }
    var outbox = Outbox()
    let now = surroundings.clock()
    peers?.forget(targets, at: now, &outbox)
    pass(&outbox)
  }

  /// A peer with its nickname, if that is known.
  func reference(to peer: PeerName) -> PeerReference {
    PeerReference(name: peer, nickname: peers?.nickname(of: peer) ?? "")
  }
}
