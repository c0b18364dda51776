// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Components
internal import IPAMComponents
internal import MeshComponents
internal import Store

extension ControlPlane {
  /// The status message between a reset and the next start.
  package static let resetNotice: String =
    "this host has left its cluster by `weft reset`; run `weft stop` before it joins a cluster"

  /// Leaves the cluster permanently, and returns the peer that received the address ranges.
  ///
  /// The components still hold the cluster's state, so the mesh stays closed until weftd restarts.
  /// A record in the store has that store set aside before it is used again.
  package func reset(isForced: Bool) async throws(ControlPlaneError) -> PeerReference? {
    var heir: PeerReference?
    if dispatcher.addresses == nil, isForced {
      try change { () throws(ControlPlaneError) in
        try dispatcher.releaseAllAddresses()
        _ = try dispatcher.hide([])
      }
    } else {
      heir = try await leaveRing(isForced: isForced)
    }
    try await keep(record: StoreChange(.reset, "host", true))
    isReset = true
    Task { await closeMeshOnceHandedOver() }
    return heir
  }

  private func closeMeshOnceHandedOver() async {
    // Closing a session discards unsent gossip, hence the delay even after the transfer.
    repeat {
      try? await Task.sleep(for: .seconds(1))
    } while dispatcher.addresses?.isHandedOver == false && !isStopping
    notify { dispatcher, _ in
      dispatcher.peers?.sendGoodbye()
      dispatcher.leaveMesh()
    }
  }
}
