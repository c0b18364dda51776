// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import ControlTypes
internal import Forwarding
internal import Inet
internal import Mesh
internal import Routing
internal import Sealing
internal import Wire

/// How neighbours are reached, by each overlay: what the mesh says of them, put together with the
/// ways there and the places of keys.
struct NeighbourPaths {
  /// How each neighbour's underlay address is reached.
  let ways: [UnderlayAddress: UnderlayPath]
  /// Where the data plane keeps keys.
  let places: [FrameKey: UInt16]
  /// The UDP port of sleeve.
  let sleevePort: UInt16
  /// Whether many datagrams of sleeve can leave as one GSO packet, which packets of ESP cannot.
  let sendsUDPGSO: Bool
  /// Whether outer headers get a packet's DSCP, which those of sleeve cannot.
  let copiesDSCP: Bool

  /// How an overlay's packets reach a neighbour, those of the two ends themselves if `isForProbes`;
  /// nil if they do not.
  func path(
    to neighbour: MeshForwarding.Neighbour, by overlay: OverlayKind, isForProbes: Bool = false
  ) -> EndpointPath? {
    guard let link = neighbour.link(by: overlay), let remote = link.remote else { return nil }
    let way = ways[remote.address]
    let lengthMax = isForProbes ? link.probeLengthMax : link.frameLengthMax
    var path = way?.path(
      to: remote, from: neighbour.local.address, network: VirtualNetwork(bits: 0),
      innerLengthMax: lengthMax)
    let sealing = link.security?.sealing.flatMap { places[$0] }
    // Unsealed it must not leave because there is no key, or was no room for it.
    guard !neighbour.isEncrypted || sealing != nil else { return nil }
    path?.sealing = sealing
    path?.copiedClass = TrafficClass.CopiedBits(ecn: !neighbour.losesMarks, dscp: copiesDSCP)
    guard overlay == .sleeve else {
      // ESP has no ports: the kernel's sockets do not carry it.
      if sealing != nil, case .kernel? = way { return nil }
      if sealing != nil, let mtu = way?.mtu {
        path?.innerLengthMax = min(
          lengthMax,
          UnderlayPath.encryptedFrameLengthMax(mtu: mtu - remote.address.extraHeaderLength))
      }
      return path
    }
    // IP and UDP; then names, length and perhaps number and tag.
    let payloadMax = (way?.mtu ?? 0) - 28 - remote.address.extraHeaderLength
    let overhead = (neighbour.isEncrypted ? 30 : 6) + 14
    path?.innerLengthMax = min(lengthMax, payloadMax - overhead)
    path?.sleeve = EndpointPath.Sleeve(
      sourcePort: sleevePort, datagramLengthMax: min(link.datagramLengthMax, payloadMax),
      fragmentPort: .sockets, mayFragment: link.mayFragment)
    return path
  }

  /// What carries frames to a neighbour: what the mesh chose, or sleeve if that has no way at the
  /// moment, as VXLAN in ESP has none through the kernel's sockets; sleeve, too, unless both the
  /// sender and the receiver have short numbers.
  func carrier(
    of neighbour: MeshForwarding.Neighbour, isNumbered: Bool = true
  ) -> OverlayKind? {
    guard let chosen = neighbour.chosen else { return nil }
    guard chosen != .sleeve,
      !isNumbered || isFasterBySleeve(neighbour) || path(to: neighbour, by: chosen) == nil,
      neighbour.sleeve?.isWorking == true, path(to: neighbour, by: .sleeve) != nil
    else { return chosen }
    return .sleeve
  }

  /// Whether sleeve seals as fast as ESP, and then sends faster.
  func isFasterBySleeve(_ neighbour: MeshForwarding.Neighbour) -> Bool {
    guard sendsUDPGSO, !copiesDSCP, let sleeve = neighbour.sleeve else { return false }
    // Its path is searched for a moment after the start; until then it carries less.
    return sleeve.security?.sealing?.suite == .aes256gcm
      && sleeve.frameLengthMax >= neighbour.fastdp?.frameLengthMax ?? 0
  }

  /// All that the forwarding tables are to say of the mesh.
  func meshState(
    of forwarding: MeshForwarding, name: PeerName, otherPorts: [UInt16]
  ) -> MeshTableState {
    let neighbours = Dictionary(forwarding.neighbours.map { ($0.name, $0) }) { first, _ in first }
    let shortIDs = Dictionary(forwarding.peers.map { ($0.name, $0.shortID) }) { first, _ in first }
    func reachable(_ names: [PeerName]) -> [PeerName] {
      names.filter { neighbours[$0]?.isEstablished == true }
    }
    let links = forwarding.neighbours.flatMap { neighbour in
      neighbour.overlays.map { overlay in
        MeshTableState.Link(
          name: MeshTableState.Link.Name(peer: neighbour.name, overlay: Overlay(overlay)),
          shortID: shortIDs[neighbour.name] ?? nil,
          path: path(to: neighbour, by: overlay, isForProbes: true),
          receives: reception(from: neighbour, by: overlay))
      }
    }
    let peers = forwarding.peers.map { peer in
      let isNumbered = forwarding.shortID != nil && peer.shortID != nil
      var path = peer.nextHop.flatMap { neighbours[$0] }.flatMap { hop in
        carrier(of: hop, isNumbered: isNumbered).flatMap { self.path(to: hop, by: $0) }
      }
      path?.sleeve?.finishesChecksums =
        peer.nextHop == peer.name && neighbours[peer.name]?.finishesChecksums == true
      return MeshTableState.Peer(
        name: peer.name, shortID: peer.shortID, path: path, broadcast: reachable(peer.broadcast),
        hasRoute: peer.nextHop != nil, isNeighbour: peer.nextHop == peer.name,
        isFrameByFrame: neighbours[peer.name]?.isFrameByFrame ?? false,
        outlivesDaemon: neighbours[peer.name]?.outlivesDaemon ?? false)
    }
    return MeshTableState(
      name: name, shortID: forwarding.shortID, vxlanPort: MeshPorts.vxlan(sleevePort),
      sleevePort: sleevePort, otherPorts: otherPorts, sources: forwarding.neighbours.sources,
      links: links, peers: peers, flood: reachable(forwarding.broadcast))
  }

  /// What is taken from a neighbour by an overlay.
  private func reception(
    from neighbour: MeshForwarding.Neighbour, by overlay: OverlayKind
  ) -> LinkReceiveState {
    let openings = neighbour.link(by: overlay)?.security?.openings ?? []
    let known = openings.compactMap { key in places[key].map { (key, $0) } }
    return LinkReceiveState(
      isReceiving: !neighbour.isEncrypted || !known.isEmpty, opening: known.first?.1,
      previousReceiveKey: known.dropFirst().first?.1,
      identifiers: overlay == .fastdp ? known.map(\.0.identifier) : [])
  }
}

extension MeshForwarding.Neighbour {
  /// How an overlay reaches it.
  func link(by overlay: OverlayKind) -> Link? { overlay == .fastdp ? fastdp : sleeve }

  /// Overlays that may be tried.
  var overlays: [OverlayKind] { OverlayKind.allCases.filter { link(by: $0) != nil } }
}

extension [MeshForwarding.Neighbour] {
  /// Where packets of VXLAN come from, and whether they have to be sealed.
  fileprivate var sources: [UnderlayAddress: Bool] {
    let sources = filter { $0.fastdp != nil }.flatMap { neighbour in
      [neighbour.fastdp?.remote?.address, neighbour.sleeve?.remote?.address].compactMap(\.self)
        .map { ($0, neighbour.isEncrypted) }
    }
    // Of two neighbours with one address the stricter one counts.
    return Dictionary(sources) { $0 || $1 }
  }

  /// Where their datagrams come from, and ours go to.
  var addresses: Set<UnderlayAddress> {
    Set(flatMap { [$0.fastdp?.remote?.address, $0.sleeve?.remote?.address] }.compactMap(\.self))
  }
}

extension Overlay {
  /// What the data plane calls an overlay.
  init(_ kind: OverlayKind) {
    self =
      switch kind {
      case .fastdp: .vxlan
      case .sleeve: .sleeve
      }
  }
}

extension OverlayKind {
  /// What the mesh calls an overlay.
  init(_ overlay: Overlay) {
    self =
      switch overlay {
      case .vxlan: .fastdp
      case .sleeve: .sleeve
      }
  }
}
