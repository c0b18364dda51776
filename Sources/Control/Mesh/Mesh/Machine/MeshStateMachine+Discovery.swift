// SPDX-License-Identifier: Apache-2.0

import Inet

// Finds the addresses of peers in the topology, and dials them.
extension MeshStateMachine {
  mutating func dialDueCandidates() {
    isPlanNeeded = false
    if discoveredAddresses == nil, options.hasDiscovery { discoveredAddresses = discover() }
    if isPaced, discoveryPacer.isRoundOver(at: now) {
      discoveryPacer.beginRound(
        pendingCount: overloadBackoff > .zero ? unestablishedCount : 0, now: now)
    }
    for address in dialScheduler.plan(dialSchedulerState(withDiscovery: true), now: now) {
      let session: SessionIdentifier = nextOutboundSession()
      dialScheduler.dialing(address, session)
      discoveryPacer.recordDial()
      effects.append(.dial(session, address))
    }
    dialAt = dialScheduler.nextDeadline(dialSchedulerState(withDiscovery: false))
  }

  /// Whether discovered addresses are waiting for the pacer's next round.
  var hasDiscoveryBacklog: Bool {
    isPaced && dialAt != nil && dialAt == discoveryPacer.resumesAt
  }

  /// Excludes unanswered TCP connects, which are common behind NAT, and sessions that are stuck.
  /// Neither kind takes processor time. Inbound handshakes are excluded because
  /// anyone can open them.
  private var unestablishedCount: Int {
    connections.values.count {
      ($0.isOutbound || $0.peering != nil) && $0.peering?.isEstablished != true
        && $0.beganAt.duration(to: now) < MeshTiming.handshake
    }
  }

  func dialSchedulerState(withDiscovery: Bool) -> DialScheduler.MeshState {
    var view = DialScheduler.MeshState()
    view.connected = sessionOfPeer
    if options.connectionCountMax > 0 {
      view.room = max(0, options.connectionCountMax - sessionOfPeer.count)
    }
    if isPaced {
      view.pacer = discoveryPacer
      view.localAddress = forwarding.neighbours.first?.local.address
    }
    guard withDiscovery else { return view }
    // An interface other than the underlay may have the other address family.
    if connections.values.allSatisfy({ $0.local.address.family == options.onlyFamily }) {
      view.onlyFamily = options.onlyFamily
    }
    view.inboundHosts = Set(inboundHosts.values)
    if options.hasDiscovery, view.room > 0 {
      let found = (discoveredAddresses ?? [])
        .filter { sessionOfPeer[$0.peer] == nil && !isRemoved($0.peer) }.map(\.address)
      view.discovered = Set(found).union(
        lostInboundPeers.addresses(now: now) { sessionOfPeer[$0] == nil && !isRemoved($0) })
      view.discovered.formUnion(formerPeers.filter { sessionOfPeer[$0.key] == nil }.values)
      view.discovered.formUnion(direct.peers.keys.flatMap(answeringAddresses))
    }
    return view
  }

  /// The addresses at which a peer without a session answers pings, and may accept TCP as well.
  /// With a session, the two hosts no longer depend on a relay for gossip.
  func answeringAddresses(of name: PeerName) -> [UnderlaySocketAddress] {
    guard sessionOfPeer[name] == nil, let prober = paths.tables[name]?.prober else { return [] }
    // Any other port is a mapping that a NAT has made for UDP alone.
    let offered: [UnderlaySocketAddress] = direct.peers[name]?.finder.remote.candidates.all ?? []
    return prober.paths.map(\.route.remote).filter(offered.contains)
  }

  /// A peer address learned from the topology.
  struct DiscoveredAddress: Hashable {
    let peer: PeerName
    let address: UnderlaySocketAddress
  }

  /// Returns the advertised addresses of peers that are not our neighbours.
  ///
  /// A peer can advertise any number of bogus peers, so addresses are taken round-robin by next
  /// hop, starting with each neighbour's own connections.
  func discover() -> [DiscoveredAddress] {
    let distant: Set<PeerName> = Set(topology.peers.keys).subtracting(sessionOfPeer.keys)
      .subtracting([options.name])
    guard !distant.isEmpty else { return [] }
    var ownAddresses: [PeerName: [[PeerDescription.Connection]]] = [:]
    var byNeighbour = ownAddresses
    for (name, peer) in topology.peers.sorted(by: { $0.key < $1.key }) where name != options.name {
      let others = peer.connections.filter { distant.contains($0.peer) }
        .prefix(DialScheduler.discoveredCountMax)
      guard !others.isEmpty else { continue }
      if sessionOfPeer[name] != nil {
        ownAddresses[name] = [Array(others)]
      } else {
        byNeighbour[routes.all.unicast[name] ?? .unknown, default: []].append(Array(others))
      }
    }
    let neighbours = Set(ownAddresses.keys).union(byNeighbour.keys).sorted()
    let lists = neighbours.map {
      (ownAddresses[$0] ?? []).joined() + (byNeighbour[$0] ?? []).interleaved()
    }
    var found: Set<UnderlaySocketAddress> = []
    var discoveredAddresses: Set<DiscoveredAddress> = []
    var read: Set<AdvertisedAddress> = []
    for connection in lists.interleaved().prefix(Self.addressesLookedAtMax) {
      guard found.count < DialScheduler.discoveredCountMax else { break }
      let mention = AdvertisedAddress(connection)
      guard !read.contains(mention), let address = address(discovered: connection) else { continue }
      read.insert(mention)
      found.insert(address)
      discoveredAddresses.insert(DiscoveredAddress(peer: connection.peer, address: address))
    }
    return Array(discoveredAddresses)
  }

  /// A deduplication key, so that an address advertised by hundreds of peers is parsed once.
  private struct AdvertisedAddress: Hashable {
    let peer: PeerName
    /// Whether the reporting peer dialled this address. If so, the port accepts connections.
    let isOutbound: Bool
    /// The advertised `ip:port`, without the ephemeral port if the connection is inbound.
    let address: String

    init(_ connection: PeerDescription.Connection) {
      (peer, isOutbound) = (connection.peer, connection.isOutbound)
      let text: String = connection.address
      let end: String.Index? = isOutbound ? nil : text.utf8.lastIndex(of: UInt8(ascii: ":"))
      address = end.map { String(decoding: text.utf8[..<$0], as: UTF8.self) } ?? text
    }
  }

  /// The limit on advertised connections scanned. It is high because most are duplicates.
  private static var addressesLookedAtMax: Int { 1 << 16 }

  /// Returns the address to dial for an advertised connection, or nil if it is invalid.
  private func address(discovered connection: PeerDescription.Connection) -> UnderlaySocketAddress?
  {
    guard var address = UnderlaySocketAddress(connection.address), address.address.isUnicast else {
      return nil
    }
    // An inbound connection has an ephemeral port; assume that the peer listens on ours.
    if !connection.isOutbound { address.port = options.port }
    return address.port == 0 ? nil : address
  }
}
