// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import Inet
internal import Mesh
internal import MeshAPI
internal import Store

/// Stores the dial targets and the former neighbours, through which the next daemon rejoins.
struct PeerAddressBook {
  /// Former neighbours to redial; nil without discovery, and once another daemon has the store.
  private var remembered: RememberedPeers?
  private var storedTargets = StoredPeerTargets(configured: [], wanted: [])
  private var storedPeers = SavedPeers()
  /// As last given to the state machine.
  private var formerPeers: [PeerName: UnderlaySocketAddress] = [:]

  /// Returns the targets to dial.
  mutating func open(
    _ stored: StoredPeerTargets, peers: SavedPeers, options: Configuration.Mesh,
    _ outbox: inout EventOutbox
  ) -> [String] {
    let isSame = stored.configured == options.targets
    let wanted: [String] = isSame ? stored.wanted : options.targets
    storedPeers = peers
    if options.hasDiscovery {
      remembered = RememberedPeers(peers, targets: wanted)
    } else if peers != SavedPeers() {
      outbox.save([SavedPeers().change])
    }
    return wanted
  }

  mutating func close() { remembered = nil }

  mutating func forget(_ unwanted: [String]) {
    let hosts: [UnderlayAddress] = unwanted.compactMap { text in
      PeerTarget(text).flatMap { UnderlayAddress($0.host) }
    }
    remembered?.forget { hosts.contains($0) }
  }

  mutating func record(_ targets: StoredPeerTargets, _ outbox: inout EventOutbox) {
    remembered?.setTargets(targets.wanted)
    if targets != storedTargets { outbox.save([.targets(targets)]) }
    storedTargets = targets
  }

  /// Call every second.
  mutating func track(_ machine: MeshStateMachine) {
    guard !machine.hasIdentity else { return }
    remembered?.track(machine.neighbourAddresses, connectedTargets: machine.connectedTargets)
  }

  /// Stores the former neighbours, and returns an input if those to dial have changed.
  mutating func sync(_ machine: MeshStateMachine, _ outbox: inout EventOutbox) -> MeshInput? {
    // With host keys, `MemberDialer` reconnects the cluster.
    if machine.hasIdentity { remembered?.forget { _ in true } }
    guard let saved = remembered?.saved, let peers = remembered?.peersToDial else { return nil }
    defer { (storedPeers, formerPeers) = (saved, peers) }
    if saved != storedPeers { outbox.save([saved.change]) }
    return peers == formerPeers ? nil : .formerPeers(peers)
  }
}
