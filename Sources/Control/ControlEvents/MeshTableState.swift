// SPDX-License-Identifier: Apache-2.0

internal import ControlTypes
package import Forwarding
package import Inet
package import Routing

/// What the forwarding tables are to say of the mesh.
package struct MeshTableState {
  /// A link to a neighbour: by one overlay.
  package struct Link {
    /// Which link it is.
    package struct Name: Hashable {
      package let peer: PeerName
      package let overlay: Overlay

      package init(peer: PeerName, overlay: Overlay) {
        self.peer = peer
        self.overlay = overlay
      }
    }

    package var name: Name
    /// The neighbour's short number, if it has one.
    package var shortID: ShortID?
    /// How it is reached; nil if it is not.
    package var path: EndpointPath?
    /// What is taken from it.
    package var receives: LinkReceiveState

    package init(
      name: Name, shortID: ShortID? = nil, path: EndpointPath? = nil, receives: LinkReceiveState
    ) {
      self.name = name
      self.shortID = shortID
      self.path = path
      self.receives = receives
    }
  }

  /// A peer that stations can be behind.
  package struct Peer {
    package var name: PeerName
    /// Its short number, if it has one.
    package var shortID: ShortID?
    /// The way to the neighbour that its frames go to; nil if there is none.
    package var path: EndpointPath?
    /// The neighbours that its floods are passed on to.
    package var broadcast: [PeerName]
    /// Whether there is a route to it, and whether that is a connection of ours.
    package var hasRoute: Bool
    package var isNeighbour: Bool
    /// As in `MeshForwarding.Neighbour`.
    package var isFrameByFrame: Bool = false
    package var outlivesDaemon: Bool = false
    /// Whether it is not in the mesh, but about to be again.
    package var isAwaited: Bool = false

    package init(
      name: PeerName, shortID: ShortID? = nil, path: EndpointPath? = nil, broadcast: [PeerName],
      hasRoute: Bool, isNeighbour: Bool, isFrameByFrame: Bool = false, outlivesDaemon: Bool = false,
      isAwaited: Bool = false
    ) {
      self.name = name
      self.shortID = shortID
      self.path = path
      self.broadcast = broadcast
      self.hasRoute = hasRoute
      self.isNeighbour = isNeighbour
      self.isFrameByFrame = isFrameByFrame
      self.outlivesDaemon = outlivesDaemon
      self.isAwaited = isAwaited
    }
  }

  /// Our name.
  package var name: PeerName
  /// Our short number, if we have one.
  package var shortID: ShortID?
  /// The UDP port where VXLAN of peers arrives, and the one of sleeve.
  package var vxlanPort: UInt16
  package var sleevePort: UInt16
  /// Further ones of VXLAN.
  package var otherPorts: [UInt16]
  /// Where packets come from, and whether they have to be sealed.
  package var sources: [UnderlayAddress: Bool]
  package var links: [Link]
  package var peers: [Peer]
  /// The neighbours that our own floods go to.
  package var flood: [PeerName]

  package init(
    name: PeerName, shortID: ShortID? = nil, vxlanPort: UInt16, sleevePort: UInt16,
    otherPorts: [UInt16], sources: [UnderlayAddress: Bool], links: [Link], peers: [Peer],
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

  /// Adds those of these peers that are missing, without a way there.
  ///
  /// Frames to their stations are then dropped. Flooded to every port, they would keep the workers
  /// from the heartbeats by which those peers come back.
  package mutating func keepStations(behind awaited: [PeerName]) {
    guard !awaited.isEmpty else { return }
    let present: Set<PeerName> = Set(peers.map(\.name))
    peers += awaited.filter { !present.contains($0) }.map {
      Peer(name: $0, broadcast: [], hasRoute: false, isNeighbour: false, isAwaited: true)
    }
  }
}

/// A configured endpoint, and how it is reached.
package struct EndpointRoute {
  /// What tells endpoints apart.
  package struct Name: Hashable {
    package let address: UnderlayAddress
    package let network: VirtualNetwork

    package init(address: UnderlayAddress, network: VirtualNetwork) {
      self.address = address
      self.network = network
    }
  }

  package var name: Name
  /// Nil if it is not reached at present.
  package var path: EndpointPath?

  package init(name: Name, path: EndpointPath? = nil) {
    self.name = name
    self.path = path
  }
}
