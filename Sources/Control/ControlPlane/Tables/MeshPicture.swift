// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Routing

/// What the forwarding tables are to say of the mesh.
struct MeshPicture {
  /// A link to a neighbour: by one overlay.
  struct Link {
    /// Which link it is.
    struct Name: Hashable {
      let peer: PeerName
      let overlay: Overlay
    }

    var name: Name
    /// The neighbour's short number, if it has one.
    var shortID: ShortID?
    /// How it is reached; nil if it is not.
    var path: EndpointPath?
    /// What is taken from it.
    var receives: LinkReception
  }

  /// A peer that stations can be behind.
  struct Peer {
    var name: PeerName
    /// Its short number, if it has one.
    var shortID: ShortID?
    /// The way to the neighbour that its frames go to; nil if there is none.
    var path: EndpointPath?
    /// The neighbours that its floods are passed on to.
    var broadcast: [PeerName]
    /// Whether there is a route to it, and whether that is a connection of ours.
    var hasRoute: Bool
    var isNeighbour: Bool
    /// As in `MeshForwarding.Neighbour`.
    var isFrameByFrame: Bool = false
    var outlivesDaemon: Bool = false
    /// Whether it is not in the mesh, but about to be again.
    var isAwaited: Bool = false
  }

  /// Our name.
  var name: PeerName
  /// Our short number, if we have one.
  var shortID: ShortID?
  /// The UDP port where VXLAN of peers arrives, and the one of sleeve.
  var vxlanPort: UInt16
  var sleevePort: UInt16
  /// Further ones of VXLAN.
  var otherPorts: [UInt16]
  /// Where packets come from, and whether they have to be sealed.
  var sources: [UnderlayAddress: Bool]
  var links: [Link]
  var peers: [Peer]
  /// The neighbours that our own floods go to.
  var flood: [PeerName]

  /// Adds those of these peers that are missing, without a way there.
  ///
  /// Frames to their stations are then dropped. Flooded to every port, they would keep the workers
  /// from the heartbeats by which those peers come back.
  mutating func keepStations(behind awaited: [PeerName]) {
    guard !awaited.isEmpty else { return }
    let present: Set<PeerName> = Set(peers.map(\.name))
    peers += awaited.filter { !present.contains($0) }.map {
      Peer(name: $0, broadcast: [], hasRoute: false, isNeighbour: false, isAwaited: true)
    }
  }
}

/// A configured endpoint, and how it is reached.
struct EndpointRoute {
  /// What tells endpoints apart.
  struct Name: Hashable {
    let address: UnderlayAddress
    let network: VirtualNetwork
  }

  var name: Name
  /// Nil if it is not reached at present.
  var path: EndpointPath?
}
