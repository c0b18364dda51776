// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import Inet
internal import Mesh
internal import Routing
internal import Wire

// Direct links, whose probes go to addresses that the forwarding tables do not have.
extension NeighbourPathBuilder {
  /// Whether the workers build their own IPv4 headers; nil while no neighbour is reached by IPv4.
  var canSearchPorts: Bool? {
    let open: [UnderlayPath] = underlayPaths.filter { !$0.isIPv6 && $1.isOpen }.map(\.value)
    return open.isEmpty ? nil : open.contains { if case .direct = $0 { true } else { false } }
  }

  private func transmitKey(to name: PeerName, in forwarding: MeshForwardingState) -> UInt16? {
    forwarding.directTransmitKey(to: name).flatMap { keySlots[$0] }
  }

  /// Returns nil if the probe cannot be sent. The kernel routes probes to unresolved addresses.
  func probePath(of probe: OverlayProbe, in forwarding: MeshForwardingState) -> ProbePath? {
    guard let route: PathRoute = probe.route else { return nil }
    let (remote, network) = (route.remote, VirtualNetwork(bits: 0))
    var path: TunnelEndpointPath =
      underlayPaths[remote.address]?.path(to: remote, network: network)
      ?? TunnelEndpointPath(
        sourceMAC: .zero, destinationMAC: .zero, source: UnderlayAddress(IPv6Address.unspecified),
        destination: remote.address,
        destinationPort: remote.port, network: network, innerLengthMax: 0)
    path.underlayPort = path.underlayPort ?? .sockets
    let hasSocket: Bool =
      route.localPort == nil || route.localPort == forwarding.directLinks[probe.peer]?.traversalPort
    guard hasSocket || path.underlayPort != .sockets else { return nil }
    path.sealing = transmitKey(to: probe.peer, in: forwarding)
    path.copiedClass = .nothing
    path.hasChecksum = path.underlayPort != .sockets
    path.timeToLive = probe.timeToLive ?? path.timeToLive
    return path.probePath(sourcePort: route.localPort ?? sleevePort)
  }

  /// Completes the direct links and their peers, after `addEndToEnd`.
  func addDirectLinks(of forwarding: MeshForwardingState, to state: inout MeshTableState) {
    let links: [PeerName: MeshForwardingState.DirectLink] = forwarding.directLinks
    guard !links.isEmpty else { return }
    for (index, link) in state.links.enumerated()
    where link.name.overlay == .sleeve && links[link.name.peer] != nil {
      state.links[index].receives.probeKey = transmitKey(to: link.name.peer, in: forwarding)
    }
    let flooded = Set<PeerName>(state.flood)
    for (index, peer) in state.peers.enumerated()
    where links[peer.name] != nil && !flooded.contains(peer.name)
      && peer.endToEnd.rules.contains(.verifies)
    {
      state.peers[index].endToEnd.rules.insert(.needsUnicastCopy)
    }
  }
}
