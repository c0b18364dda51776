// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Replication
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
    try await waitForHostAddresses()
    var heir: PeerReference?
    if dispatcher.addresses == nil, isForced {
      try change { dispatcher, _ throws(ControlPlaneError) in
        try dispatcher.releaseAllAddresses()
        try dispatcher.removeHostAddresses()
      }
    } else {
      heir = try await leaveRing(isForced: isForced)
    }
    try await changeAndSave { dispatcher, outbox in
      dispatcher.declarations.isEnded = true
      dispatcher.cluster.replicator.removeImports(of: [dispatcher.options.peerName], &outbox)
      outbox.save([StoreChange(.reset, "host", true)])
    }
    changeUnlessStopping { $0.members?.sayFarewell(&$1) }
    isReset = true
    Task { await closeMeshOnceHandedOver() }
    return heir
  }

  private func closeMeshOnceHandedOver() async {
    try? await wait(for: "a peer to take the address ranges", timeout: nil) {
      $0.addresses?.isHandedOver != false
    }
    // Closing a session discards unsent gossip.
    await wait(.seconds(1))
    changeUnlessStopping { dispatcher, _ in
      dispatcher.peers?.sendGoodbye()
      dispatcher.leaveMesh()
    }
  }
}
