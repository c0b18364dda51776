// SPDX-License-Identifier: Apache-2.0

public import Inet
import Sealing

extension MeshStateMachine {
  /// Returns the mesh status shown to users.
  public func report(now: MeshInstant) -> MeshReport {
    var report = MeshReport()
    report.peers = [topology.own]
    report.peers += topology.peers.values.filter { $0.name != options.name }
      .sorted { $0.name < $1.name }
    report.peers = report.peers.map(\.withoutRelayMarker)
    addPaths(to: &report)
    report.unicastRoutes = [(destination: options.name, via: .unknown)]
    report.broadcastRoutes = [(source: options.name, via: forwarding.broadcast)]
    for peer in forwarding.peers {
      guard let hop = peer.nextHop else { continue }
      report.unicastRoutes.append((destination: peer.name, via: hop))
      report.broadcastRoutes.append((source: peer.name, via: peer.broadcast))
    }
    report.connections =
      sessionOfPeer.sorted { $0.key < $1.key }.compactMap { line($0.value) }
      + dialScheduler.report(
        dialSchedulerState(withDiscovery: false), omitting: optionalDialAddresses, now: now)
    report.silentLinks = silentLinks.current(at: now)
    report.targets = dialScheduler.targets.map(\.text)
    report.counts = countsSoFar
    report.problems = problems(now: now)
    report.isEncrypted = requiresEncryption
    (report.hasIdentity, report.acceptsPassword) = (hasIdentity, options.passwords != nil)
    report.protection = protection
    report.hasDiscovery = options.hasDiscovery
    report.port = options.port
    report.trustedSubnets = options.trustedSubnets
    return report
  }

  /// Returns a message for each current problem, including the remedy.
  public func problems(now: MeshInstant) -> [String] {
    nameConflicts.current(now: now).map { $0.problem(remedy: duplicateNameRemedy) }
      + [prefixProblem, gossipProblem].compactMap(\.self)
  }

  /// A warning if any neighbour uses a different IPv6 prefix for containers.
  private var prefixProblem: String? {
    let others: [String] = connections.values.compactMap(\.peering?.features).compactMap { one in
      let word: String? = one.extensions.first { $0.hasPrefix(HandshakeFeatureFlag.prefix) }
      let theirs = word.flatMap {
        ContainerIPv6Prefix(String($0.dropFirst(HandshakeFeatureFlag.prefix.count)))
      }
      return theirs == options.prefix
        ? nil : "\(one.name)(\(one.nickname.humanReadable)) has \(theirs?.description ?? "none")"
    }
    guard let first: String = others.min() else { return nil }
    return "containers on \(others.count) peers are unreachable over IPv6, because this host has "
      + "\(options.prefix.map { "the prefix \($0)" } ?? "no prefix") and \(first); set "
      + "ipam.ipv6_prefix to the same value on all hosts, as `weft launch --ipv6` does, and "
      + "restart weftd there"
  }

  /// The address at which to dial each neighbour. An inbound one is assumed to listen on our port.
  public var neighbourAddresses: [PeerName: UnderlaySocketAddress] {
    sessionOfPeer.compactMapValues { session in
      connections[session].map {
        $0.dialed ?? UnderlaySocketAddress($0.remote.address, port: options.port)
      }
    }
  }

  /// The neighbours that are configured targets, whichever side has dialled.
  public var connectedTargets: Set<PeerName> {
    let addresses = Set(dialScheduler.targets.flatMap(dialScheduler.addresses))
    let answered: [PeerName] = addresses.compactMap { dialScheduler.candidates[$0]?.peer }
    return Set(answered.filter { sessionOfPeer[$0] != nil })
      .union(neighbourAddresses.filter { addresses.contains($0.value) }.keys)
  }

  /// Returns a peer's nickname, or an empty string if unknown.
  public func nickname(of peer: PeerName) -> String {
    topology.peers[peer]?.nickname ?? direct.peers[peer]?.nickname ?? ""
  }

  /// The discovered addresses of peers that have gossip and a direct path without a session. Dials
  /// to a host behind NAT keep failing, which is no fault.
  private var optionalDialAddresses: Set<UnderlaySocketAddress> {
    let served = Set(
      direct.peers.filter { $1.hasGossip && paths.tables[$0]?.prober.hasPath == true }.keys)
    guard !served.isEmpty else { return [] }
    let addresses: [UnderlaySocketAddress] =
      discover().filter { served.contains($0.peer) }.map(\.address)
      + served.compactMap { formerPeers[$0] } + served.flatMap(answeringAddresses)
    return Set(addresses.filter { dialScheduler.candidates[$0]?.isUserMade == false })
  }

  private var countsSoFar: MeshReport.Counts {
    connections.values.reduce(into: counts) { sum, connection in
      if let overlay = connection.peering?.overlay { sum.overlays.add(overlay.counts) }
    }
  }

  private func line(_ session: SessionIdentifier) -> MeshReport.Connection? {
    guard let connection = connections[session], let peering = connection.peering else {
      return nil
    }
    var line = MeshReport.Connection(
      address: connection.remote.description, isOutbound: connection.isOutbound,
      state: peering.isEstablished ? .established : .pending)
    line.isEncrypted = connection.codec.sessionKey != nil
    line.suite = peering.overlay.suite?.name
    line.peer = peering.features.name
    line.nickname = peering.features.nickname
    line.overlay = peering.overlay.best.rawValue
    line.attributes = peering.overlay.attributes
    line.overlayReason = peering.overlay.reason
    if peering.fallback?.isWanted == true, peering.fallback?.isUDPDown == false {
      line.overlayReason = "over TCP, although UDP passes: see 'weft status paths'"
    }
    line.isSilent = connection.isSilent(at: now)
    line.isBehindNAT =
      !connection.isOutbound
      && connection.reflection.peerAddresses?.contains { $0.address == connection.remote.address }
        == false
    return line
  }
}

extension DialScheduler {
  /// Returns the status of all dial targets that are not connected.
  func report(
    _ view: MeshState, omitting omitted: Set<UnderlaySocketAddress> = [], now: MeshInstant
  ) -> [MeshReport.Connection] {
    let names = targets.filter(\.addresses.isEmpty).map { target in
      var line = MeshReport.Connection(address: target.text, isOutbound: true, state: .failed)
      line.problem = "the name does not resolve yet; retrying"
      return line
    }
    let addresses = candidates.sorted { Self.precedes($0.key, $1.key) }.compactMap {
      omitted.contains($0.key) ? nil : line($0.key, $0.value, view, now: now)
    }
    return names + addresses
  }

  private func line(
    _ address: UnderlaySocketAddress, _ candidate: Candidate, _ view: MeshState, now: MeshInstant
  ) -> MeshReport.Connection? {
    var line = MeshReport.Connection(
      address: address.description, isOutbound: true, state: .waiting)
    line.problem = candidate.problem ?? ""
    line.isSelf = ownAddresses.contains(address) && !line.problem.isEmpty
    switch candidate.phase {
    case .connected: return nil
    case .dialing:
      line.state = candidate.problem == nil ? .connecting : .retrying
    case .waiting(let until):
      // The peer is already listed under its other connection.
      if let peer = candidate.peer, view.connected[peer] != nil { return nil }
      if until != nil, view.room <= dialingCount {
        line.state = .suspended
        line.problem = "the connection limit is reached"
      } else {
        line.state = candidate.problem == nil ? .waiting : .failed
        line.retryAfter = until.map { max(.zero, now.duration(to: $0)) }
      }
    }
    return line
  }
}
