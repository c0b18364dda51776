// SPDX-License-Identifier: Apache-2.0

import Inet

extension PathMachine {
  /// How long a new connection may lack UDP before that is a problem.
  private static let udpProblemDelay: Duration = .seconds(5)

  func addPaths(to report: inout MeshReport, _ mesh: MeshView) {
    for peer in mesh.forwarding.peers { report.paths[peer.name] = routeStatus(of: peer, mesh) }
    for (name, table) in tables.sorted(by: { $0.key < $1.key }) {
      if let path: UDPPath = table.directPath {
        report.paths[name] = MeshPathStatus(kind: .direct, mtu: path.search.mtu)
      }
      report.paths[name] = report.paths[name].map { adding(table, of: name, to: $0, mesh) }
      guard table.directPath != nil, mesh.topology.peers[name] == nil else { continue }
      report.peers.append(
        PeerDescription(
          name: name, nickname: nickname(of: name, in: mesh.topology), uid: table.uid, version: 0,
          shortID: nil,
          connections: []))
    }
  }

  /// The round-trip time of the path to each peer, as far as it is known.
  func roundTrips(_ mesh: MeshView) -> [PeerName: Duration] {
    mesh.forwarding.peers.reduce(into: Dictionary(minimumCapacity: tables.count)) { all, peer in
      let measured: Duration? =
        straightRoundTrips[peer.name]
        ?? tables[peer.name].flatMap { table in
          relayCandidates(to: peer.name, table, mesh).first { $0.kind == table.choice.kind }?
            .quality?.roundTrip
        }
      all[peer.name] = measured ?? echoes.roundTrip(to: peer.name)
    }
  }

  private func adding(
    _ table: PathTable, of name: PeerName, to status: MeshPathStatus, _ mesh: MeshView
  ) -> MeshPathStatus {
    var status: MeshPathStatus = status
    let peering: MeshConnection.PeerState? = mesh.peering(with: name)
    let all: [PathCandidate] = candidates(to: name, peering, table, mesh)
    // Either end can move both directions to TCP.
    let used: PathKind? = status.kind == .tcp ? .tcp : table.choice.kind
    status.candidates = all.map { one in
      var verdict: PathVerdict = table.choice.verdict(on: one, among: all, now: mesh.now)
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
      status.advice =
        detourReason(status.candidates, mesh) ?? narrowPathAdvice(table) ?? status.advice
    }
    return status
  }

  private func narrowPathAdvice(_ table: PathTable) -> String? {
    guard let path: UDPPath = table.prober.path, path.isTooNarrow else { return nil }
    return "the direct path drops packets over \(path.search.mtu + path.search.overhead) bytes: "
      + "raise the MTU of the line"
  }

  /// Says why a UDP route that works is not used; nil if none works.
  private func detourReason(_ candidates: [MeshPathStatus.Candidate], _ mesh: MeshView) -> String? {
    for candidate in candidates {
      guard case .udp = candidate.kind else { continue }
      switch candidate.verdict {
      case .lossy, .suspended: return "the direct path has been losing packets"
      case .slower: return "the direct path is slower"
      case .excluded:
        return mesh.options.forcesTCP
          ? "mesh.force_tcp is set" : "that host has mesh.force_tcp set, or finds UDP lossy"
      case .chosen, .silent, .narrow, .mayLoop, .pending, .unmeasured, .noGain: continue
      }
    }
    return mesh.options.forcesTCP ? "mesh.force_tcp is set" : nil
  }

  var gossipProblem: String? {
    let names: [String] = direct.peers.compactMap { name, peer in
      peer.hasGossip || tables[name]?.prober.hasPath != true
        ? nil : "\(name)(\(peer.nickname.humanReadable))"
    }
    guard let first: String = names.min() else { return nil }
    return
      "no TCP session leads to \(first)\(names.count > 1 ? " and \(names.count - 1) more" : "")"
      + ": traffic continues on the direct path, but changes to names, addresses and policies "
      + "wait; start a host that both can connect to"
  }

  /// Returns a message for each failed authentication, for blocked UDP and for unwanted relaying.
  func reachabilityProblems(now: MeshInstant, _ mesh: MeshView) -> [String] {
    mesh.sessions.authenticationFailures.problems(now: now)
      + [udpProblem(now: now, mesh), espProblem(now: now, mesh), relayProblem(mesh)].compactMap(
        \.self)
  }

  func nickname(of peer: PeerName, in topology: Topology) -> String {
    topology.peers[peer]?.nickname ?? direct.peers[peer]?.nickname ?? ""
  }

  func title(of peer: PeerName, _ mesh: MeshView) -> String {
    let nickname: String = nickname(of: peer, in: mesh.topology).humanReadable
    return nickname.isEmpty ? peer.description : nickname
  }

  private func routeStatus(of peer: MeshForwardingState.Peer, _ mesh: MeshView) -> MeshPathStatus {
    let own: MeshConnection? = mesh.sessionOfPeer[peer.name].flatMap { mesh.connections[$0] }
    let advice: String =
      own.map { udpAdvice(for: $0, mesh) } ?? mesh.limitAdvice(for: peer.name)
      ?? publicAddressAdvice(for: peer.name, mesh)
      ?? (mesh.options.hasDiscovery
        ? "open or forward TCP and UDP \(mesh.options.port) to either host"
        : "discovery is off: run 'weft connect' with that host's address")
    guard let hop: PeerName = peer.nextHop,
      let session: SessionIdentifier = mesh.sessionOfPeer[hop],
      let overlay: OverlaySelector = mesh.connections[session]?.peering?.overlay
    else {
      let decliner: PeerName? = mesh.routes.all.unicast[peer.name].flatMap {
        $0 != peer.name && mesh.topology.peers[$0]?.declinesToRelay == true ? $0 : nil
      }
      if decliner == nil, own?.isSilent(at: mesh.now) ?? true {
        return MeshPathStatus(
          kind: .unreachable, advice: MeshPathStatus.adviceForSilentHost(port: mesh.options.port))
      }
      return MeshPathStatus(
        kind: .unreachable,
        advice: (decliner.map { "\(title(of: $0, mesh)) declines to relay; " } ?? "") + advice)
    }
    let kind: MeshPathStatus.Kind =
      hop != peer.name ? .relayed : overlay.stream == .unused ? .direct : .tcp
    return MeshPathStatus(
      kind: kind, roundTrip: echoes.roundTrip(to: peer.name), mtu: overlay.mtu,
      advice: kind == .direct ? nil : advice)
  }

  /// A host cannot learn its public address without UDP, or from its private network alone.
  private func publicAddressAdvice(for name: PeerName, _ mesh: MeshView) -> String? {
    guard let remote: PathCandidates = direct.peers[name]?.finder.remote.candidates else {
      return nil
    }
    let unknown: [Bool] = [direct.host.candidates, remote].map {
      !$0.all.isEmpty && $0.all.allSatisfy(\.address.isPrivate)
    }
    guard unknown[0] != unknown[1] else { return nil }
    let host: String = unknown[0] ? "this host" : title(of: name, mesh)
    return "no peer has seen UDP from a public address of \(host): open TCP and UDP "
      + "\(mesh.options.port) for it and, if it has such an address, add that to its mesh.addresses"
  }

  private func udpAdvice(for connection: MeshConnection, _ mesh: MeshView) -> String {
    let port: UInt16 = connection.isOutbound ? connection.remote.port : mesh.options.port
    return "open UDP \(port)-\(port &+ 1) between \(connection.local.address) and "
      + "\(connection.remote.address)"
  }

  /// Returns the live sessions that match and have had time to verify their overlays.
  private func settledSessions(
    now: MeshInstant, _ mesh: MeshView, where matches: (MeshConnection.PeerState) -> Bool
  ) -> [SessionIdentifier] {
    mesh.sessions.all {
      $0.peering.map(matches) == true && !$0.isSilent(at: now)
        && $0.beganAt.duration(to: now) >= Self.udpProblemDelay
    }
  }

  private func espProblem(now: MeshInstant, _ mesh: MeshView) -> String? {
    let blocked: [SessionIdentifier] = settledSessions(now: now, mesh) {
      $0.fallback != nil && $0.overlay.hasOnlyESP
    }
    guard let connection: MeshConnection = blocked.first.flatMap({ mesh.connections[$0] }),
      let name: PeerName = connection.peering?.features.name
    else { return nil }
    return
      "\(title(of: name, mesh)) answers on ESP but not on UDP, which is faster and finds direct "
      + "paths: \(udpAdvice(for: connection, mesh))"
      + (blocked.count > 1 ? ", and likewise for \(blocked.count - 1) more" : "")
  }

  private func udpProblem(now: MeshInstant, _ mesh: MeshView) -> String? {
    let blocked: [SessionIdentifier] = settledSessions(now: now, mesh) {
      $0.overlay.lacksUDP && tables[$0.features.name]?.directPath == nil && !mesh.options.forcesTCP
    }
    guard let connection: MeshConnection = blocked.first.flatMap({ mesh.connections[$0] }),
      let peering = connection.peering
    else { return nil }
    return "\(title(of: peering.features.name, mesh)) answers on TCP only, so "
      + (peering.isEstablished ? "traffic is slower" : "no traffic passes directly")
      + ": \(udpAdvice(for: connection, mesh))"
      + (blocked.count > 1 ? "; 'weft status connections' shows \(blocked.count - 1) more" : "")
  }
}
