// SPDX-License-Identifier: Apache-2.0

// Requests about peers.
extension ControlPlane {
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
