// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Mesh
package import MeshAPI
package import Sealing

// Conversions from `MeshReport` to API reports.

extension ConnectionReport {
  /// Returns all connections, followed by the known peers without one.
  ///
  /// `security` has an entry for each peer with an encrypted link.
  package static func all(
    in mesh: MeshReport, security: [PeerName: EncryptionReport] = [:]
  ) -> [ConnectionReport] {
    let underlayPaths = PeerRouteLookup(mesh)
    let connected = Set(mesh.connections.compactMap(\.peer))
    let others = mesh.peers.dropFirst().filter { !connected.contains($0.name) }
    let reports: [ConnectionReport] =
      mesh.connections.map { ConnectionReport($0, underlayPaths, security) }
      + others.map { ConnectionReport($0.name, underlayPaths) }
    guard mesh.isEncrypted || mesh.hasIdentity else { return reports }
    return reports.map { report in
      var report: ConnectionReport = report
      let protection: PeerProtection? = report.peer.flatMap { mesh.protection[$0.name] }
      // A direct path without a TCP session.
      if report.state == .established, report.direction == nil {
        (report.encrypted, report.security) = (true, report.peer.flatMap { security[$0.name] })
      }
      report.authentication = protection?.authentication.rawValue
      report.protection = protection?.frames.rawValue
      return report
    }
  }

  private init(
    _ connection: MeshReport.Connection, _ underlayPaths: PeerRouteLookup,
    _ security: [PeerName: EncryptionReport]
  ) {
    let attributes = connection.attributes
    let peer = connection.peer.map { underlayPaths.reference(to: $0, orElse: connection.nickname) }
    self.init(
      direction: connection.isOutbound ? .outbound : .inbound, address: connection.address,
      state: State(connection.state), peer: peer, overlay: connection.overlay,
      overlayReason: connection.overlayReason, underlay: connection.underlay,
      underlayReason: connection.underlayReason,
      encrypted: attributes.isEmpty
        ? connection.isEncrypted : attributes["encrypted"] == "true",
      // A connected peer may also be listed as a dial target, which has no overlay.
      security: connection.overlay == nil ? nil : connection.peer.flatMap { security[$0] },
      mtu: attributes["mtu"].flatMap { Int($0) }, via: connection.peer.flatMap(underlayPaths.relay),
      problem: connection.problem,
      retrySeconds: connection.retryAfter.map { UInt64(clamping: $0.components.seconds) })
    silent = connection.isSilent ? true : nil
    isSelf = connection.isSelf ? true : nil
    path = connection.peer.flatMap(underlayPaths.path)
  }

  /// Describes a peer that is not directly connected.
  private init(_ peer: PeerName, _ underlayPaths: PeerRouteLookup) {
    let relay = underlayPaths.relay(to: peer)
    let path: PathReport? = underlayPaths.path(to: peer)
    self.init(
      state: path?.kind == .direct ? .established : relay == nil ? .unreachable : .relayed,
      peer: underlayPaths.reference(to: peer), via: relay)
    self.path = path
  }
}

extension ConnectionReport.State {
  fileprivate init(_ state: MeshReport.Connection.State) {
    self =
      switch state {
      case .pending: .pending
      case .established: .established
      case .failed: .failed
      case .retrying: .retrying
      case .connecting: .connecting
      case .waiting: .waiting
      case .suspended: .suspended
      case .restarting: .restarting
      }
  }
}

/// Looks up peers' nicknames and next hops.
private struct PeerRouteLookup {
  private let nicknames: [PeerName: String]
  /// The next hop towards each peer.
  private let hops: [PeerName: PeerName]
  private let paths: [PeerName: MeshPathStatus]

  init(_ mesh: MeshReport) {
    nicknames = Dictionary(mesh.peers.map { ($0.name, $0.nickname) }) { first, _ in first }
    paths = mesh.paths
    hops = Dictionary(mesh.unicastRoutes.map { ($0.destination, $0.via) }) { first, _ in first }
  }

  func reference(to peer: PeerName, orElse nickname: String = "") -> PeerReference {
    PeerReference(name: peer, nickname: nicknames[peer] ?? nickname)
  }

  func path(to peer: PeerName) -> PathReport? {
    guard let status: MeshPathStatus = paths[peer] else { return nil }
    let kind: PathReport.Kind =
      switch status.kind {
      case .direct: .direct
      case .relayed: .relayed
      case .tcp: .tcp
      case .unreachable: .unreachable
      }
    var report = PathReport(
      kind: kind, roundTripMilliseconds: status.roundTrip.map(Self.milliseconds), mtu: status.mtu,
      advice: status.advice)
    report.lossPercent = status.loss.map(Self.percent)
    if !status.candidates.isEmpty { report.candidates = status.candidates.map(describe) }
    return report
  }

  private func describe(_ candidate: MeshPathStatus.Candidate) -> PathCandidateReport {
    var report = PathCandidateReport(kind: .tcp, verdict: candidate.verdict.rawValue)
    switch candidate.kind {
    case .udp(let route): (report.kind, report.address) = (.direct, route.remote.description)
    case .relay(let relay): (report.kind, report.via) = (.relayed, reference(to: relay))
    case .tcp: break
    }
    report.roundTripMilliseconds = candidate.quality.map { Self.milliseconds($0.roundTrip) }
    report.lossPercent = candidate.quality.map { Self.percent($0.loss) }
    return report
  }

  private static func milliseconds(_ time: Duration) -> Double {
    Double(time.nanoseconds / 1000) / 1000
  }

  private static func percent(_ fraction: Double) -> Double { (fraction * 1000).rounded() / 10 }

  /// Returns the neighbour that relays frames to `peer`, or nil if it is direct or unreachable.
  func relay(to peer: PeerName) -> PeerReference? {
    guard let hop = hops[peer], hop != peer, hop != .unknown, paths[peer]?.kind != .direct else {
      return nil
    }
    return reference(to: hop)
  }
}

extension MeshPeerReport {
  /// Returns all peers, the local one first.
  package static func all(in mesh: MeshReport) -> [MeshPeerReport] {
    let routes = PeerRouteLookup(mesh)
    return mesh.peers.map { peer in
      MeshPeerReport(
        name: peer.name, nickname: peer.nickname, uid: peer.uid, shortID: peer.shortID?.number,
        version: peer.version,
        connections: peer.connections.map { connection in
          Connection(
            peer: routes.reference(to: connection.peer),
            address: connection.address, outbound: connection.isOutbound,
            established: connection.isEstablished)
        })
    }
  }
}

extension MeshSummaryReport {
  package init(_ mesh: MeshReport) {
    self.init(
      peer: PeerReference(
        name: mesh.peers.first?.name ?? .unknown, nickname: mesh.peers.first?.nickname ?? ""),
      port: mesh.port, encrypted: mesh.isEncrypted, discovery: mesh.hasDiscovery,
      peers: mesh.peers.count,
      connections: mesh.connections.reduce(into: [:]) { $0[$1.state.rawValue, default: 0] += 1 },
      terminations: mesh.counts.terminations, refusals: mesh.counts.refusals)
    let streams: MeshReport.FrameStreamCounts = mesh.counts.frameStreams
    if streams != MeshReport.FrameStreamCounts() {
      tcpFallbackBytes = [
        "sent": streams.sentBytes, "received": streams.receivedBytes,
        "dropped": streams.droppedBytes, "congestion": streams.congestionDroppedBytes,
      ]
    }
    let routes = PeerRouteLookup(mesh)
    paths = mesh.paths.keys.sorted().compactMap { name in
      routes.path(to: name).map {
        PeerPathReport(peer: routes.reference(to: name), via: routes.relay(to: name), path: $0)
      }
    }
    if mesh.hasIdentity { renewals = mesh.counts.renewals }
    guard mesh.isEncrypted || mesh.hasIdentity else { return }
    let clear: [PeerReference] = mesh.peers.filter { mesh.protection[$0.name]?.frames == .clear }
      .map { PeerReference(name: $0.name, nickname: $0.nickname) }
    clearPeers = clear.isEmpty ? nil : clear
    trustedSubnets = mesh.trustedSubnets.isEmpty ? nil : mesh.trustedSubnets.map(\.description)
  }
}

extension EncryptionReport {
  /// `counts` is the total over all keys that the connection has used.
  package init(
    suite: CipherSuite, layout: FrameKey.Layout, keyAgeSeconds: Int, counts: KeyUsageCounters
  ) {
    self.init(
      suite: suite.name, packets: layout == .esp ? .esp : .sleeve, keyAgeSeconds: keyAgeSeconds,
      sealed: counts.sealed, opened: counts.opened,
      refused: RejectedCounts(notAuthentic: counts.notAuthentic, replayed: counts.replayed))
  }
}
