// SPDX-License-Identifier: Apache-2.0

public import Inet

/// How frames reach a peer.
public struct MeshPathStatus: Sendable, Equatable {
  public enum Kind: Sendable { case direct, relayed, tcp, unreachable }

  /// A way to the peer that was considered.
  public struct Candidate: Sendable, Equatable {
    public var kind: PathKind
    public var quality: PathQuality?
    public var verdict: PathVerdict
  }

  public var kind: Kind
  public var roundTrip: Duration?
  /// The fraction of pings without an answer; nil if the path is not pinged.
  public var loss: Double?
  /// The overlay MTU in bytes, of the first hop if relayed; nil if the peer is unreachable.
  public var mtu: Int?
  /// What to change for a better path; nil for a direct path.
  public var advice: String?
  /// Empty for a peer without a table of paths.
  public var candidates: [Candidate] = []

  /// The advice for a host that does not answer, which is more often down than filtered.
  public static func adviceForSilentHost(port: UInt16) -> String {
    "weftd does not answer: run 'weft launch' there or, if weftd is running, open TCP \(port)"
  }
}

extension MeshStateMachine {
  /// How long a new connection may lack UDP before that is a problem.
  private static let udpProblemDelay: Duration = .seconds(5)

  func addPaths(to report: inout MeshReport) {
    for peer in forwarding.peers { report.paths[peer.name] = routeStatus(of: peer) }
    for (name, table) in paths.tables.sorted(by: { $0.key < $1.key }) {
      if let path: UDPPath = table.directPath {
        report.paths[name] = MeshPathStatus(kind: .direct, mtu: path.search.mtu)
      }
      report.paths[name] = report.paths[name].map { adding(table, of: name, to: $0) }
      guard table.directPath != nil, topology.peers[name] == nil else { continue }
      report.peers.append(
        PeerDescription(
          name: name, nickname: nickname(of: name), uid: table.uid, version: 0, shortID: nil,
          connections: []))
    }
  }

  /// The round-trip time of the path to each peer, as far as it is known.
  public var roundTrips: [PeerName: Duration] {
    forwarding.peers.reduce(into: [:]) { all, peer in
      let table: PathTable? = paths.tables[peer.name]
      let quality: PathQuality? = table.flatMap { table in
        guard table.choice.relay != nil else { return table.straightMonitor?.quality }
        return relayCandidates(to: peer.name, table).first { $0.kind == table.choice.kind }?.quality
      }
      all[peer.name] = quality?.roundTrip ?? echoes.roundTrip(to: peer.name)
    }
  }

  private func adding(
    _ table: PathTable, of name: PeerName, to status: MeshPathStatus
  ) -> MeshPathStatus {
    var status: MeshPathStatus = status
    let peering: MeshConnection.PeerState? = peering(with: name)
    let all: [PathCandidate] = candidates(to: name, peering, table)
    // Either end can move both directions to TCP.
    let used: PathKind? = status.kind == .tcp ? .tcp : table.choice.kind
    status.candidates = all.map { one in
      var verdict: PathVerdict = table.choice.verdict(on: one, among: all, now: now)
      if verdict == .chosen { verdict = peering?.fallback?.isUDPDown == true ? .silent : .excluded }
      return MeshPathStatus.Candidate(
        kind: one.kind, quality: one.quality, verdict: one.kind == used ? .chosen : verdict)
    }
    if let quality = all.first(where: { $0.kind == used })?.quality {
      (status.roundTrip, status.loss) = (quality.roundTrip, quality.loss)
    }
    if table.isSilent {
      (status.kind, status.roundTrip, status.loss, status.mtu) = (.unreachable, nil, nil, nil)
      status.advice = "the host has stopped answering: check that it runs, and its network"
      for index in status.candidates.indices { status.candidates[index].verdict = .silent }
    } else if status.kind == .relayed || status.kind == .tcp {
      status.advice = detourReason(status.candidates) ?? status.advice
    }
    return status
  }

  /// Says why a UDP route that works is not used; nil if none works.
  private func detourReason(_ candidates: [MeshPathStatus.Candidate]) -> String? {
    for candidate in candidates {
      guard case .udp = candidate.kind else { continue }
      switch candidate.verdict {
      case .lossy, .suspended: return "the direct path has been losing packets"
      case .slower: return "the direct path is slower"
      case .excluded:
        return options.forcesTCP
          ? "mesh.force_tcp is set" : "that host has mesh.force_tcp set, or finds UDP lossy"
      case .chosen, .silent, .narrow, .mayLoop, .pending, .unmeasured, .noGain: continue
      }
    }
    return options.forcesTCP ? "mesh.force_tcp is set" : nil
  }

  var gossipProblem: String? {
    let names: [String] = direct.peers.compactMap { name, peer in
      peer.hasGossip || paths.tables[name]?.prober.hasPath != true
        ? nil : "\(name)(\(peer.nickname.humanReadable))"
    }
    guard let first: String = names.min() else { return nil }
    return
      "no TCP session leads to \(first)\(names.count > 1 ? " and \(names.count - 1) more" : "")"
      + ": traffic continues on the direct path, but changes to names, addresses and policies "
      + "wait; start a host that both can connect to"
  }

  /// Returns a message for each failed authentication, for blocked UDP and for unwanted relaying.
  public func reachabilityProblems(now: MeshInstant) -> [String] {
    authenticationFailures.problems(now: now)
      + [udpProblem(now: now), espProblem(now: now), relayProblem].compactMap(\.self)
  }

  func title(of peer: PeerName) -> String {
    let nickname: String = nickname(of: peer).humanReadable
    return nickname.isEmpty ? peer.description : nickname
  }

  private func routeStatus(of peer: MeshForwardingState.Peer) -> MeshPathStatus {
    let own: MeshConnection? = sessionOfPeer[peer.name].flatMap { connections[$0] }
    let advice: String =
      own.map(udpAdvice) ?? publicAddressAdvice(for: peer.name)
      ?? (options.hasDiscovery
        ? "open or forward TCP and UDP \(options.port) to either host"
        : "discovery is off: run 'weft connect' with that host's address")
    guard let hop: PeerName = peer.nextHop, let session: SessionIdentifier = sessionOfPeer[hop],
      let overlay: OverlaySelector = connections[session]?.peering?.overlay
    else {
      let decliner: PeerName? = routes.all.unicast[peer.name].flatMap {
        $0 != peer.name && topology.peers[$0]?.declinesToRelay == true ? $0 : nil
      }
      if decliner == nil, own?.isSilent(at: now) ?? true {
        return MeshPathStatus(
          kind: .unreachable, advice: MeshPathStatus.adviceForSilentHost(port: options.port))
      }
      return MeshPathStatus(
        kind: .unreachable,
        advice: (decliner.map { "\(title(of: $0)) declines to relay; " } ?? "") + advice)
    }
    let kind: MeshPathStatus.Kind =
      hop != peer.name ? .relayed : overlay.stream == .unused ? .direct : .tcp
    return MeshPathStatus(
      kind: kind, roundTrip: echoes.roundTrip(to: peer.name), mtu: overlay.mtu,
      advice: kind == .direct ? nil : advice)
  }

  /// A host whose neighbours are all on its private network cannot learn its public address.
  private func publicAddressAdvice(for name: PeerName) -> String? {
    guard let remote: PathCandidates = direct.peers[name]?.finder.remote.candidates else {
      return nil
    }
    let unknown: [Bool] = [direct.host.candidates, remote].map {
      !$0.all.isEmpty && $0.all.allSatisfy(\.address.isPrivate)
    }
    guard unknown[0] != unknown[1] else { return nil }
    return "\(unknown[0] ? "this host" : title(of: name)) knows no public address of its own: add "
      + "one to mesh.addresses there, and open TCP and UDP \(options.port)"
  }

  private func udpAdvice(for connection: MeshConnection) -> String {
    let port: UInt16 = connection.isOutbound ? connection.remote.port : options.port
    return "open UDP \(port)-\(port &+ 1) between \(connection.local.address) and "
      + "\(connection.remote.address)"
  }

  /// Returns the live sessions that match and have had time to verify their overlays.
  private func settledSessions(
    now: MeshInstant, where matches: (MeshConnection.PeerState) -> Bool
  ) -> [SessionIdentifier] {
    sessions {
      $0.peering.map(matches) == true && !$0.isSilent(at: now)
        && $0.beganAt.duration(to: now) >= Self.udpProblemDelay
    }
  }

  private func espProblem(now: MeshInstant) -> String? {
    let blocked: [SessionIdentifier] = settledSessions(now: now) {
      $0.fallback != nil && $0.overlay.hasOnlyESP
    }
    guard let connection: MeshConnection = blocked.first.flatMap({ connections[$0] }),
      let name: PeerName = connection.peering?.features.name
    else { return nil }
    return "\(title(of: name)) answers on ESP but not on UDP, which is faster and finds direct "
      + "paths: \(udpAdvice(for: connection))"
      + (blocked.count > 1 ? ", and likewise for \(blocked.count - 1) more" : "")
  }

  private func udpProblem(now: MeshInstant) -> String? {
    let blocked: [SessionIdentifier] = settledSessions(now: now) {
      $0.overlay.lacksUDP && paths.tables[$0.features.name]?.directPath == nil && !options.forcesTCP
    }
    guard let connection: MeshConnection = blocked.first.flatMap({ connections[$0] }),
      let peering = connection.peering
    else { return nil }
    return "\(title(of: peering.features.name)) answers on TCP only, so "
      + (peering.isEstablished ? "traffic is slower" : "no traffic passes directly")
      + ": \(udpAdvice(for: connection))"
      + (blocked.count > 1 ? "; 'weft status connections' shows \(blocked.count - 1) more" : "")
  }
}
