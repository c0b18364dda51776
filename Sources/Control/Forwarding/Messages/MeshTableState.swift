// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import Inet
package import Routing

/// The mesh state to be written to the forwarding tables.
package struct MeshTableState {
  /// A link to a neighbour over one overlay (VXLAN or sleeve).
  package struct Link {
    package struct Name: Hashable {
      package let peer: PeerName
      package let overlay: Overlay

      package init(peer: PeerName, overlay: Overlay) {
        self.peer = peer
        self.overlay = overlay
      }
    }

    package var name: Name
    package var shortID: ShortID?
    /// The underlay path to the neighbour; nil if it is unreachable.
    package var path: TunnelEndpointPath?
    /// Which packets are accepted on the link.
    package var receives: LinkReceiveState

    package init(
      name: Name, shortID: ShortID? = nil, path: TunnelEndpointPath? = nil,
      receives: LinkReceiveState
    ) {
      self.name = name
      self.shortID = shortID
      self.path = path
      self.receives = receives
    }
  }

  /// A remote host that MAC addresses can be learned from.
  package struct Peer {
    package var name: PeerName
    package var shortID: ShortID?
    /// The path to the next-hop neighbour, if any.
    package var path: TunnelEndpointPath?
    /// The neighbours to which this peer's broadcasts are relayed.
    package var broadcast: [PeerName]
    /// Whether the mesh has a direct or relayed route to the peer.
    package var hasRoute: Bool
    package var isNeighbour: Bool
    /// Whether this is a Weft neighbour whose ports do not accept GSO packets.
    package var lacksGSO: Bool = false
    /// Whether both ends keep forwarding on the path while a daemon is down.
    package var outlivesDaemon: Bool = false
    /// Whether the peer is absent but expected to rejoin shortly.
    package var isAwaited: Bool = false
    package var endToEnd = EndToEndState()

    package init(
      name: PeerName, shortID: ShortID? = nil, path: TunnelEndpointPath? = nil,
      broadcast: [PeerName],
      hasRoute: Bool, isNeighbour: Bool, lacksGSO: Bool = false, outlivesDaemon: Bool = false,
      isAwaited: Bool = false
    ) {
      self.name = name
      self.shortID = shortID
      self.path = path
      self.broadcast = broadcast
      self.hasRoute = hasRoute
      self.isNeighbour = isNeighbour
      self.lacksGSO = lacksGSO
      self.outlivesDaemon = outlivesDaemon
      self.isAwaited = isAwaited
    }
  }

  /// The local peer's name.
  package var name: PeerName
  package var shortID: ShortID?
  /// The local UDP port for VXLAN from peers.
  package var vxlanPort: UInt16
  package var sleevePort: UInt16
  /// Additional VXLAN ports.
  package var otherPorts: [UInt16]
  /// The accepted underlay source addresses.
  package var sources: [UnderlayAddress: NeighbourSource]
  package var links: [Link]
  package var peers: [Peer]
  /// The neighbours that receive locally originated floods.
  package var flood: [PeerName]
  /// The neighbours that pass those floods on, and so get all.
  package var floodRelays: Set<PeerName> = []

  package init(
    name: PeerName, shortID: ShortID? = nil, vxlanPort: UInt16, sleevePort: UInt16,
    otherPorts: [UInt16], sources: [UnderlayAddress: NeighbourSource], links: [Link], peers: [Peer],
    flood: [PeerName]
  ) {
    self.name = name
    self.shortID = shortID
    self.vxlanPort = vxlanPort
    self.sleevePort = sleevePort
    self.otherPorts = otherPorts
    self.sources = sources
    self.links = links
    self.peers = peers
    self.flood = flood
  }

  /// Marks the paths to crashed hosts that other peers reach through this host.
  package mutating func actAsGateway(to crashed: Set<PeerName>) {
    for index in peers.indices where crashed.contains(peers[index].name) {
      peers[index].path?.isUnattended = true
    }
  }

  /// Marks the limited hosts, and the peers that floods cannot reach along the broadcast trees.
  package mutating func confine(_ limited: Set<PeerName>, outsideTrees: Set<PeerName>) {
    guard !limited.isEmpty else { return }
    func isOutside(_ peer: PeerName) -> Bool {
      limited.contains(peer) || outsideTrees.contains(peer) || limited.contains(name)
    }
    flood = flood.filter { !isOutside($0) }
    for (index, peer) in peers.enumerated() where isOutside(peer.name) {
      peers[index].endToEnd.rules.insert(.isOutsideTrees)
      if limited.contains(peer.name) { peers[index].endToEnd.rules.insert(.isLimited) }
    }
    for (index, link) in links.enumerated() {
      links[index].receives.isLimited = limited.contains(link.name.peer)
    }
  }

  /// Adds routeless entries for absent peers that are expected to return.
  ///
  /// Frames to their MAC addresses are then dropped. Flooding them could overload the workers and
  /// delay the heartbeats that the peers need to reconnect.
  package mutating func keepStations(behind awaited: [PeerName]) {
    guard !awaited.isEmpty else { return }
    let present: Set<PeerName> = Set(peers.map(\.name))
    peers += awaited.filter { !present.contains($0) }.map {
      Peer(name: $0, broadcast: [], hasRoute: false, isNeighbour: false, isAwaited: true)
    }
  }
}

/// A statically configured VTEP and the path to it.
package struct StaticVTEPRoute {
  package struct Name: Hashable {
    package let address: UnderlayAddress
    package let network: VirtualNetwork

    package init(address: UnderlayAddress, network: VirtualNetwork) {
      self.address = address
      self.network = network
    }
  }

  package var name: Name
  /// The underlay path to the VTEP; nil while it is unreachable.
  package var path: TunnelEndpointPath?

  package init(name: Name, path: TunnelEndpointPath? = nil) {
    self.name = name
    self.path = path
  }
}
