// SPDX-License-Identifier: Apache-2.0

import Inet

/// How frames reach a peer.
public struct MeshPathStatus: Sendable, Equatable {
  public enum Kind: Sendable { case direct, relayed, tcp, unreachable }

  public var kind: Kind
  public var roundTrip: Duration?
  /// The overlay MTU in bytes, of the first hop if relayed; nil if the peer is unreachable.
  public var mtu: Int?
  /// What to change for a better path; nil for a direct path.
  public var advice: String?

  /// The advice for a host that does not answer, which is more often down than filtered.
  public static func adviceForSilentHost(port: UInt16) -> String {
    "weftd does not answer: run 'weft launch' there or, if weftd is running, open TCP \(port)"
  }
}

extension MeshStateMachine {
  /// How long a new connection may lack UDP before that is a problem.
  private static let udpProblemDelay: Duration = .seconds(5)

  var pathStatuses: [PeerName: MeshPathStatus] {
    forwarding.peers.reduce(into: [:]) { $0[$1.name] = pathStatus(of: $1) }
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

  private func pathStatus(of peer: MeshForwardingState.Peer) -> MeshPathStatus {
    let own: MeshConnection? = sessionOfPeer[peer.name].flatMap { connections[$0] }
    let advice: String =
      own.map(udpAdvice)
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
      $0.overlay.lacksUDP && direct.peers[$0.features.name]?.path?.canCarry != true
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
