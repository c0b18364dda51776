// SPDX-License-Identifier: Apache-2.0

import Inet
import Telemetry

// Lets hosts join a mesh whose members have reached their connection limit.
extension MeshStateMachine {
  /// Gives up a connection that a relay can replace, if a peer has no other way into the mesh. The
  /// former neighbour then has room for that peer too.
  mutating func makeRoom(for name: PeerName, on session: SessionIdentifier) {
    guard sessions.isFull(context.options), sessions.sessionOfPeer[name] == nil,
      sessions.connections[session]?.isOutbound == false,
      gossip.routes.established.unicast[name] == nil,
      let spare: SessionIdentifier = spareNeighbour().flatMap({ sessions.sessionOfPeer[$0] }),
      evictionBudget.take(now: context.now)
    else { return }
    let problem: String =
      "mesh.connection_limit is reached, and \(name) needs the connection to join"
    sessions.end(spare, SessionCloseReason(refusal: .limit, problem: problem), &context)
    dispatch()
  }

  /// Returns a neighbour that another neighbour can relay to: the least busy, and of those the best
  /// connected.
  private mutating func spareNeighbour() -> PeerName? {
    let mesh: MeshView = view
    func canRelay(_ relay: PeerName) -> Bool {
      mesh.defaultHop(to: relay) == relay && mesh.topology.peers[relay]?.declinesToRelay == false
        && !mesh.topology.limited.contains(relay)
    }
    var best: (name: PeerName, rank: (Int, Int, UInt64))?
    for name in sessions.sessionOfPeer.keys.sorted() where !mesh.topology.limited.contains(name) {
      let relayCount: Int =
        mesh.topology.peers[name]?.connections.count { $0.isEstablished && canRelay($0.peer) } ?? 0
      let isIdle: Bool = paths.tables[name]?.activity.level ?? .idle == .idle
      let rank: (Int, Int, UInt64) = (isIdle ? 1 : 0, relayCount, context.random.next())
      if relayCount > 0, best.map({ $0.rank < rank }) ?? true { best = (name, rank) }
    }
    return best?.name
  }

  /// Says which hosts are relayed because of a connection limit, if any.
  public var limitProblem: String? {
    let mesh: MeshView = view
    let names: [PeerName] = forwarding.peers.filter { $0.nextHop != nil }.map(\.name).filter {
      mesh.limitAdvice(for: $0) != nil && paths.tables[$0]?.directPath == nil
    }
    guard let first: PeerName = names.first, let advice = mesh.limitAdvice(for: first) else {
      return nil
    }
    let more: String = names.count > 1 ? " and \(names.count - 1) more" : ""
    return "traffic to \(paths.title(of: first, mesh))\(more) is relayed, because \(advice)"
  }
}

extension MeshView {
  /// Returns nil unless a connection limit keeps a peer from being a neighbour.
  func limitAdvice(for name: PeerName) -> String? {
    guard sessionOfPeer[name] == nil else { return nil }
    let own: Int? = sessions.isFull(options) ? options.connectionCountMax : nil
    return (own ?? sessions.fullPeers[name]).map {
      "\(own == nil ? "that" : "this") host has reached its mesh.connection_limit of \($0): raise "
        + "the limit to the number of hosts, and restart weftd"
    }
  }
}
