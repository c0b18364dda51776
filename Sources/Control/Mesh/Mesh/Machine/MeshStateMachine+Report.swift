// SPDX-License-Identifier: Apache-2.0

public import Inet
import Sealing

extension MeshStateMachine {
  /// Returns the mesh status shown to users.
  public func report(now: MeshInstant) -> MeshReport {
    var report = MeshReport()
    report.peers = [gossip.topology.own]
    report.peers += gossip.topology.peers.values.filter { $0.name != context.options.name }
      .sorted { $0.name < $1.name }
    report.peers = report.peers.map(\.withoutRelayMarker)
    paths.addPaths(to: &report, view)
    report.unicastRoutes = [(destination: context.options.name, via: .unknown)]
    report.broadcastRoutes = [(source: context.options.name, via: forwarding.broadcast)]
    for peer in forwarding.peers {
      guard let hop = peer.nextHop else { continue }
      report.unicastRoutes.append((destination: peer.name, via: hop))
      report.broadcastRoutes.append((source: peer.name, via: peer.broadcast))
    }
    report.connections =
      sessions.sessionOfPeer.sorted { $0.key < $1.key }.compactMap {
        sessions.line($0.value, context)
      }
      + dialling.report(served: paths.servedPeers(view), now: now, view, context)
    report.silentLinks = gossip.silentLinks.current(at: now)
    report.targets = dialling.scheduler.targets.map(\.text)
    report.counts = sessions.countsSoFar(context)
    report.problems = problems(now: now)
    report.isEncrypted = requiresEncryption
    (report.hasIdentity, report.acceptsPassword) = (hasIdentity, context.options.passwords != nil)
    report.protection = protection
    report.hasDiscovery = context.options.hasDiscovery
    report.port = context.options.port
    report.trustedSubnets = context.options.trustedSubnets
    return report
  }

  /// Returns a message for each current problem, including the remedy.
  public func problems(now: MeshInstant) -> [String] {
    nameConflicts.recent.current(now: now).map {
      $0.problem(remedy: context.options.duplicateNameRemedy)
    }
      + sessions.authenticationFailures.problems(overNames: true, now: now)
      + [sessions.prefixProblem(context), paths.gossipProblem].compactMap(\.self)
  }

  /// The neighbours that are configured targets, whichever side has dialled.
  public var connectedTargets: Set<PeerName> {
    let addresses = Set(dialling.scheduler.targets.flatMap(dialling.scheduler.addresses))
    let answered: [PeerName] = addresses.compactMap { dialling.scheduler.candidates[$0]?.peer }
    return Set(answered.filter { sessions.sessionOfPeer[$0] != nil })
      .union(neighbourAddresses.filter { addresses.contains($0.value) }.keys)
  }

  /// Returns a peer's nickname, or an empty string if unknown.
  public func nickname(of peer: PeerName) -> String {
    paths.nickname(of: peer, in: gossip.topology)
  }

  /// How each other peer is authenticated, and how unicast frames to that peer are protected.
  public var protection: [PeerName: PeerProtection] {
    let encrypted = Set(forwarding.neighbours.filter(\.isEncrypted).map(\.name))
    return forwarding.peers.reduce(into: [:]) { all, peer in
      var protection = PeerProtection(authentication: .unauthenticated, frames: .blocked)
      if let connection = sessions.sessionOfPeer[peer.name].flatMap({ sessions.connections[$0] }),
        connection.codec.sessionKey != nil
      {
        protection.authentication = connection.credential == nil ? .password : .key
      }
      if let hop: PeerName = peer.nextHop {
        protection.frames =
          !encrypted.contains(hop) ? .clear : hop == peer.name ? .encrypted : .hopByHop
      }
      if peer.nextHop != nil, peer.nextHop != peer.name, let keys = forwarding.endToEnd[peer.name] {
        if keys.sealing != nil {
          protection = PeerProtection(authentication: .key, frames: .endToEnd)
        } else if keys.isRequired {
          protection.frames = .blocked
        }
      }
      if let one: DirectPeer = paths.direct.peers[peer.name],
        paths.tables[peer.name]?.directPath != nil
      {
        let hasKey: Bool =
          context.options.standing(of: peer.name) == .certified && one.upgradeDeadline == nil
        protection = PeerProtection(authentication: hasKey ? .key : .password, frames: .encrypted)
      }
      all[peer.name] = protection
    }
  }

  /// Returns a message for each failed authentication, for blocked UDP and for unwanted relaying.
  public func reachabilityProblems(now: MeshInstant) -> [String] {
    paths.reachabilityProblems(now: now, view)
  }

  /// Says which source ports frames avoid, if any.
  public var portProblem: String? { surveys.portProblem { paths.title(of: $0, view) } }

  /// Says to which peers UDP GSO is avoided. `interface` names the one that leads to an address.
  public func segmentationProblem(interface: (UnderlayAddress) -> String?) -> String? {
    surveys.segmentationProblem(title: { paths.title(of: $0, view) }, interface: interface)
  }

  /// Says to and from which peers the network mistreats ECN bits.
  public var ecnProblems: [String] { surveys.ecnProblems { paths.title(of: $0, view) } }

  // MARK: Single facts

  /// What surveys have found, for the data plane. May change with any input.
  public var findings: [PeerName: LinkFindings] { surveys.findings }
  public var ecnFindings: ECNFindings { surveys.ecnFindings }
  public var hasIdentity: Bool { context.options.hasIdentity }
  /// Whether every session is encrypted, and so are frames outside trusted subnets.
  public var requiresEncryption: Bool { context.options.requiresEncryption }
  /// The address at which to dial each neighbour.
  public var neighbourAddresses: [PeerName: UnderlaySocketAddress] {
    sessions.neighbourAddresses(context)
  }
  /// The round-trip time of the path to each peer, as far as it is known.
  public var roundTrips: [PeerName: Duration] { paths.roundTrips(view) }
  /// This host's NAT and the address outside of it; nil until a neighbour has seen a datagram.
  public var nat: (mapping: NATMapping, address: UnderlaySocketAddress)? { paths.nat(view) }
  public var nat64: [NAT64Prefix] { paths.nat64 }
  /// The peers whose packets `MeshInput.traffic` must count.
  public var peersWithPathTables: Set<PeerName> { Set(paths.tables.keys) }

  /// The peers that have stopped answering under traffic, although their route still exists.
  public var silentPeers: Set<PeerName> { paths.silentPeers }

  /// Whether the peer is in the topology.
  public func knows(_ peer: PeerName) -> Bool { gossip.topology.peers[peer] != nil }

  /// Whether a peer's gossip and frames are refused.
  public func isRemoved(_ name: PeerName) -> Bool { sessions.isRemoved(name, by: context.options) }

  /// Whether peers refuse this host because a running host has the same name.
  public func isDuplicate(now: MeshInstant) -> Bool { nameConflicts.isDuplicate(now: now) }

  public func isRegistered(_ session: SessionIdentifier) -> Bool {
    sessions.connections[session]?.peering != nil
  }

  public func isFrameStream(_ session: SessionIdentifier) -> Bool {
    sessions.streamOwners[session] != nil
  }
}
