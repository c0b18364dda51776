// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Sealing
import Wire

extension MeshForwardingState {
  /// An encrypted sleeve link on a UDP route other than a session's. The topology omits it.
  public struct DirectLink: Sendable, Equatable {
    /// The link, established while frames should use it. The connection UID is the peer's UID.
    public var neighbour: Neighbour
    /// A local UDP port that NAT traversal has opened besides the mesh port, if any.
    public var traversalPort: UInt16?
    /// The address that a NAT port search is probing, which needs a next hop; nil without a search.
    public var searchTarget: UnderlayAddress?
  }

  /// The relayed peers whose traffic no key counts, because frames are encrypted hop by hop.
  public var uncountedPeers: [PeerName] {
    directLinks.filter { !$1.neighbour.isEstablished && endToEnd[$0]?.sealing == nil }.keys.sorted()
  }

  /// The newest receive key of each end-to-end session and each direct link.
  public var sessionReceiveKeys: [(peer: PeerName, key: FrameKey)] {
    let relayed: [(PeerName, FrameKey?)] = endToEnd.map { ($0, $1.openings.first) }
    let direct: [(PeerName, FrameKey?)] = directLinks.map {
      ($0, $1.neighbour.sleeve?.security?.openings.first)
    }
    return (relayed + direct).compactMap { peer, key in key.map { (peer, $0) } }
  }

  /// Returns the transmit key of a direct link. A peer has only one sleeve link in the data plane,
  /// so a session's key takes precedence.
  public func directTransmitKey(to name: PeerName) -> FrameKey? {
    neighbours.first { $0.name == name }?.sleeve?.security?.sealing
      ?? directLinks[name]?.neighbour.sleeve?.security?.sealing
  }

  /// Adds the direct links as neighbours, and routes unicast over those that `canSend` accepts.
  /// Floods stay on the broadcast trees, unless no relay reaches the peer.
  public func mergingDirectLinks(canSend: (Neighbour) -> Bool) -> MeshForwardingState {
    guard !directLinks.isEmpty else { return self }
    var merged: MeshForwardingState = self
    let connected = Set<PeerName>(neighbours.map(\.name))
    var routes: [PeerName: Peer] = Dictionary(peers.map { ($0.name, $0) }) { $1 }
    // A new neighbour's link still accepts the frames in flight on the direct link.
    for (index, one) in neighbours.enumerated() {
      guard let key = directLinks[one.name]?.neighbour.sleeve?.security?.openings.first,
        let own = one.sleeve?.security, own.suite == key.suite, own.openings.count == 1,
        own.openings[0].identifier != key.identifier
      else { continue }
      merged.neighbours[index].sleeve?.security?.openings.append(key)
    }
    for (index, one) in neighbours.enumerated() where one.isEncrypted {
      guard let direct: Neighbour = directLinks[one.name]?.neighbour, direct.isEstablished,
        canSend(direct)
      else { continue }
      merged.neighbours[index].directPath = direct.sleeve
      merged.neighbours[index].directPath?.security?.sealing = directTransmitKey(to: one.name)
      merged.neighbours[index].chosen = .sleeve
      routes[one.name]?.nextHop = one.name
    }
    for (name, link) in directLinks where !connected.contains(name) {
      var peer: Peer = routes[name] ?? Peer(name: name, shortID: nil, nextHop: nil, broadcast: [])
      var neighbour: Neighbour = link.neighbour
      if peer.nextHop == nil, neighbour.sleeve?.remote != nil {
        neighbour.chosen = .sleeve
        merged.broadcast.append(name)
      }
      if neighbour.isEstablished, peer.nextHop == nil || canSend(neighbour) { peer.nextHop = name }
      merged.neighbours.append(neighbour)
      routes[name] = peer
    }
    merged.neighbours.sort { $0.name < $1.name }
    merged.peers = routes.values.sorted { $0.name < $1.name }
    merged.broadcast.sort()
    return merged
  }
}

extension MeshForwardingState.DirectLink {
  /// Describes the best route of a table. `offer` has the peer's capabilities.
  init(
    to name: PeerName, _ table: PathTable, keys: LinkKeySet, meshPort: UInt16, offer: PathOffer,
    searchTarget: UnderlayAddress?
  ) {
    let path: UDPPath? = table.prober.path
    let extra: Int = path?.route.remote.address.extraHeaderLength ?? 0
    let sleeve = MeshForwardingState.Neighbour.Link(
      remote: path?.route.remote, localPort: path?.route.localPort ?? meshPort,
      isWorking: path?.monitor.state.isWorking == true,
      frameLengthMax: (path?.search.mtu ?? 0) + EthernetHeader.length,
      datagramLengthMax: max(0, (path?.search.datagramLengthMax ?? 0) - extra), mayFragment: false,
      security: keys,
      lanes: path.map { _ in
        LinkLanes(remoteWorkerCount: Int(offer.workerCount), arePortsOpen: false)
      })
    neighbour = MeshForwardingState.Neighbour(
      name: name, connectionUID: table.uid,
      local: UnderlaySocketAddress(UnderlayAddress.any, port: 0), isEncrypted: true, fastdp: nil,
      sleeve: sleeve, chosen: table.directPath == nil ? nil : .sleeve,
      finishesChecksums: path != nil && offer.finishesChecksums)
    neighbour.isDistant = true
    neighbour.propagatesSleeveECN = path != nil && offer.propagatesSleeveECN
    neighbour.needsECNSurvey = path != nil && offer.answersECNSurveys
    (traversalPort, self.searchTarget) = (table.prober.searched?.route.localPort, searchTarget)
  }
}
