// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Mesh
internal import MeshAPI
internal import Routing
internal import Sealing
internal import Wire

/// Combines the mesh's neighbour state, underlay paths and key slots into data plane paths.
struct NeighbourPathBuilder {
  /// How each neighbour's underlay address is reached.
  let underlayPaths: [UnderlayAddress: UnderlayPath]
  /// The data plane slot of each key.
  let keySlots: [FrameKey: UInt16]
  let sleevePort: UInt16
  /// Whether the kernel handles each packet of the underlay, by tc or by AF_XDP in copy mode.
  let hasKernelUnderlay: Bool
  /// Whether the inner DSCP is copied to the outer header.
  let copiesDSCP: Bool
  let workerCount: Int
  var underlayInterface: String?
  /// The local address of the mesh's sockets (`mesh.listen`).
  var listenAddress: UnderlayAddress = .any
  var findings: [PeerName: LinkFindings] = [:]
  var ecnFindings = ECNFindings()

  /// Returns the path to a neighbour over an overlay, or nil if it is unusable. `isForProbes`
  /// selects the length limit for control frames.
  func path(
    to neighbour: MeshForwardingState.Neighbour, by overlay: OverlayKind, isForProbes: Bool = false
  ) -> TunnelEndpointPath? {
    let direct: MeshForwardingState.Neighbour.Link? =
      overlay == .sleeve && !isForProbes ? neighbour.directPath : nil
    guard let link = direct ?? neighbour.link(by: overlay) else { return nil }
    let bridge: UnderlaySocketAddress? = isForProbes ? nil : link.bridge
    guard let remote: UnderlaySocketAddress = bridge ?? link.remote else { return nil }
    let way: UnderlayPath? = bridge.map(Self.loopback) ?? underlayPaths[remote.address]
    let lengthMax = isForProbes ? link.probeLengthMax : link.frameLengthMax
    var path = way?.path(
      to: remote, from: direct == nil ? (bridge ?? neighbour.local).address : .any,
      network: VirtualNetwork(bits: 0),
      innerLengthMax: lengthMax)
    let sealing = link.security?.sealing.flatMap { keySlots[$0] }
    // Never fall back to plaintext because a key is missing.
    guard !neighbour.isEncrypted || sealing != nil else { return nil }
    path?.sealing = sealing
    let copiesECN: Bool = copiesECN(to: neighbour, by: overlay)
    path?.copiedClass =
      bridge == nil ? TrafficClass.CopiedBits(ecn: copiesECN, dscp: copiesDSCP) : .nothing
    path?.ignoresMarks = ecnFindings.falselyMarked.contains(neighbour.name)
    guard overlay == .sleeve else {
      // ESP cannot be sent through UDP sockets.
      if sealing != nil, case .kernel? = way { return nil }
      if sealing != nil, let mtu = way?.mtu {
        path?.innerLengthMax = min(
          lengthMax,
          UnderlayPath.encryptedFrameLengthMax(mtu: mtu - remote.address.extraHeaderLength))
      }
      return path
    }
    // Subtract IP and UDP, then the peer names, the length and, if encrypted, the counter and tag.
    let payloadMax = (way?.mtu ?? 0) - 28 - remote.address.extraHeaderLength
    let overhead = (neighbour.isEncrypted ? 30 : 6) + 14
    path?.innerLengthMax = min(lengthMax, payloadMax - overhead)
    path?.sleeve = TunnelEndpointPath.Sleeve(
      sourcePort: link.localPort, datagramLengthMax: min(link.datagramLengthMax, payloadMax),
      fragmentPort: .sockets, mayFragment: link.mayFragment || bridge != nil)
    // The mesh chooses the source port of each control frame itself.
    let found: LinkFindings? = isForProbes || bridge != nil ? nil : findings[neighbour.name]
    path?.sleeve?.lanes = lanes(of: link, found, isOverTCP: bridge != nil)
    path?.sleeve?.avoidance = found?.avoidance ?? SleeveAvoidance()
    // The kernel computes the checksums for its sockets.
    if case .direct(let hop) = way {
      path?.hasChecksum = neighbour.isDistant || hop.neighbour != remote.address
    }
    return path
  }

  private func copiesECN(
    to neighbour: MeshForwardingState.Neighbour, by overlay: OverlayKind
  ) -> Bool {
    if neighbour.needsECNSurvey, !ecnFindings.passing.contains(neighbour.name) { return false }
    return overlay == .sleeve ? neighbour.propagatesSleeveECN : !neighbour.dropsECN
  }

  private static func loopback(to bridge: UnderlaySocketAddress) -> UnderlayPath {
    .kernel(SocketRoute(interface: "lo", sourceAddress: bridge.address, mtu: 65_535), because: "")
  }

  /// A frame stream queues by lane, and so needs lanes although no header marks them.
  /// An unencrypted link has lanes only to spread its flows in place of VXLAN.
  private func lanes(
    of link: MeshForwardingState.Neighbour.Link, _ found: LinkFindings?, isOverTCP: Bool
  ) -> LanePlan {
    let arePortsOpen: Bool = found?.arePortsOpen == true || link.lanes?.arePortsOpen == true
    guard link.lanes != nil || (arePortsOpen && link.security == nil) else { return .single }
    return LanePlan(
      workerCount: workerCount, remoteWorkerCount: link.lanes?.remoteWorkerCount ?? Lane.count,
      arePortsOpen: arePortsOpen && !isOverTCP)
  }

  /// Whether some flows would meet a bad path from VXLAN's hashed source ports.
  func avoidsVXLAN(to neighbour: MeshForwardingState.Neighbour) -> Bool {
    !neighbour.isEncrypted && findings[neighbour.name]?.avoidance.hasPorts == true
  }

  func interface(to address: UnderlayAddress) -> String? {
    guard case .kernel(let route, _)? = underlayPaths[address] else { return underlayInterface }
    return route.interface
  }

  /// Returns the overlay for data frames to a neighbour.
  ///
  /// This is the mesh's choice, unless sleeve works and is faster, the choice has no path (ESP
  /// through kernel sockets) or a bad one, or either end lacks a short ID.
  func carrier(
    of neighbour: MeshForwardingState.Neighbour, isNumbered: Bool = true
  ) -> OverlayKind? {
    guard let chosen = neighbour.chosen else { return nil }
    guard chosen != .sleeve,
      !isNumbered || isFasterBySleeve(neighbour) || avoidsVXLAN(to: neighbour)
        || path(to: neighbour, by: chosen) == nil,
      neighbour.sleeve?.isWorking == true, path(to: neighbour, by: .sleeve) != nil
    else { return chosen }
    return .sleeve
  }

  /// Why `carrier` is sleeve although the mesh has chosen fastdp.
  func reasonForSleeve(to neighbour: MeshForwardingState.Neighbour) -> String {
    if avoidsVXLAN(to: neighbour) { return ConnectionReport.avoidedPortsReason }
    return isFasterBySleeve(neighbour)
      ? "faster than fastdp when encrypted" : "fastdp is unavailable: ESP cannot use UDP sockets"
  }

  /// Whether sleeve uses AES-GCM like ESP, and so wins through fewer packets in the kernel (UDP
  /// GSO, and small frames in one datagram), or through lanes that keep flows apart in queues or
  /// reach several of the neighbour's workers.
  func isFasterBySleeve(_ neighbour: MeshForwardingState.Neighbour) -> Bool {
    guard let sleeve = neighbour.sleeve else { return false }
    guard hasKernelUnderlay || sleeve.lanes?.remoteWorkerCount ?? 1 > 1 else { return false }
    // Sleeve's frame limit is lower until its MTU discovery completes.
    return sleeve.security?.sealing?.suite == .aes256gcm
      && sleeve.frameLengthMax >= neighbour.fastdp?.frameLengthMax ?? 0
  }

  /// Builds the mesh state for the forwarding tables.
  func meshState(
    of forwarding: MeshForwardingState, name: PeerName, otherPorts: [UInt16]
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
        lacksGSO: neighbours[peer.name]?.lacksGSO ?? false,
        outlivesDaemon: neighbours[peer.name]?.outlivesDaemon ?? false)
    }
    return MeshTableState(
      name: name, shortID: forwarding.shortID, vxlanPort: MeshUDPPorts.vxlan(sleevePort),
      sleevePort: sleevePort, otherPorts: otherPorts, sources: sources(of: forwarding.neighbours),
      links: links, peers: peers, flood: reachable(forwarding.broadcast))
  }

  /// Adds each peer's end-to-end rules and key slots to a complete mesh state.
  func addEndToEnd(
    to state: inout MeshTableState, _ keys: (PeerName) -> MeshForwardingState.EndToEnd
  ) {
    for (index, peer) in state.peers.enumerated() {
      let keys: MeshForwardingState.EndToEnd = keys(peer.name)
      var rules: EndToEndRules = keys.isRequired ? .verifies : []
      if !peer.isNeighbour, keys.isRequired || keys.sealing != nil { rules.insert(.encrypts) }
      state.peers[index].endToEnd = EndToEndState(
        rules: rules, sealing: keys.sealing.flatMap { keySlots[$0] },
        openings: keys.openings.compactMap { keySlots[$0] },
        remoteFrameLengthMax: keys.remoteFrameLengthMax ?? .max)
    }
  }

  /// Returns a link's receive keys and SPIs.
  private func reception(
    from neighbour: MeshForwardingState.Neighbour, by overlay: OverlayKind
  ) -> LinkReceiveState {
    let openings = neighbour.link(by: overlay)?.security?.openings ?? []
    let known = openings.compactMap { key in keySlots[key].map { (key, $0) } }
    var state = LinkReceiveState(
      isReceiving: !neighbour.isEncrypted || !known.isEmpty, opening: known.first?.1,
      previousReceiveKey: known.dropFirst().first?.1,
      identifiers: overlay == .fastdp ? known.map(\.0.identifier) : [])
    state.isTrusted = neighbour.trustedAddress != nil
    // The accepting end has no path until a heartbeat arrives, but must probe other addresses.
    if overlay == .sleeve {
      state.probeKey = neighbour.sleeve?.security?.sealing.flatMap { keySlots[$0] }
    }
    return state
  }

  /// Returns the accepted sources of VXLAN, and of the sleeve datagrams of trusted links.
  private func sources(
    of neighbours: [MeshForwardingState.Neighbour]
  ) -> [UnderlayAddress: NeighbourSource] {
    var sources: [UnderlayAddress: NeighbourSource] = [:]
    for one in neighbours where one.fastdp != nil && one.trustedAddress == nil {
      for address in [one].addresses where sources[address] != .encrypted {
        sources[address] = one.isEncrypted ? .encrypted : .unencrypted
      }
    }
    // If neighbours share an address, require encryption if either does.
    for address in neighbours.compactMap(\.trustedAddress) where sources[address] != .encrypted {
      sources[address] =
        isBehindUnderlayInterface(address) ? .unencrypted : .unencrypted(onlyThrough: .sockets)
    }
    let own: UnderlayAddress =
      listenAddress.isAny ? UnderlayAddress(IPv4Address(bits: 0x7F00_0001)) : listenAddress
    if sources[own] == nil, neighbours.contains(where: { $0.trustedAddress != nil }) {
      sources[own] = .frameStreams(through: .sockets)
    }
    return sources
  }

  /// The underlay port bypasses netfilter, where `HostRules` checks the reverse path for sockets.
  private func isBehindUnderlayInterface(_ address: UnderlayAddress) -> Bool {
    switch underlayPaths[address] {
    case .direct?: true
    case .kernel(let route, _)?: route.interface == underlayInterface
    case .none(_)?, nil: false
    }
  }
}

extension MeshForwardingState.Neighbour {
  func link(by overlay: OverlayKind) -> Link? { overlay == .fastdp ? fastdp : sleeve }

  /// The overlays that have a link to this neighbour.
  var overlays: [OverlayKind] { OverlayKind.allCases.filter { link(by: $0) != nil } }
}

extension [MeshForwardingState.Neighbour] {
  /// The neighbours' underlay addresses.
  var addresses: Set<UnderlayAddress> {
    let all: [UnderlayAddress?] = flatMap {
      [$0.fastdp?.remote?.address, $0.sleeve?.remote?.address, $0.trustedAddress]
    }
    return Set(all.compactMap(\.self))
  }
}

extension Overlay {
  init(_ kind: OverlayKind) {
    self =
      switch kind {
      case .fastdp: .vxlan
      case .sleeve: .sleeve
      }
  }
}

extension OverlayKind {
  init(_ overlay: Overlay) {
    self =
      switch overlay {
      case .vxlan: .fastdp
      case .sleeve: .sleeve
      }
  }
}
