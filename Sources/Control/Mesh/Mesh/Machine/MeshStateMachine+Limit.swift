// SPDX-License-Identifier: Apache-2.0

import Inet
import Telemetry

// Lets hosts join a mesh whose members have reached their connection limit.
extension MeshStateMachine {
  /// Returns a connection to give up for a peer that has no other way into the mesh. The former
  /// neighbour then has room for that peer too.
  ///
  /// A relay can replace that connection. It is the least busy, and of those the best connected.
  mutating func spareSession(for name: PeerName) -> SessionIdentifier? {
    guard sessions.isFull(context.options), sessions.sessionOfPeer[name] == nil,
      gossip.routes.established.unicast[name] == nil
    else { return nil }
    let mesh: MeshView = view
    var best: (name: PeerName, rank: (Int, Int, UInt64))?
    for neighbour in sessions.sessionOfPeer.keys.sorted() {
      let relayCount: Int = mesh.relayCount(to: neighbour)
      let isIdle: Bool = paths.tables[neighbour]?.activity.level ?? .idle == .idle
      let rank: (Int, Int, UInt64) = (isIdle ? 1 : 0, relayCount, context.random.next())
      if relayCount > 0, best.map({ $0.rank < rank }) ?? true { best = (neighbour, rank) }
    }
    guard let best, evictionBudget.take(now: context.now) else { return nil }
    return sessions.sessionOfPeer[best.name]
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
  /// Returns how many neighbours could relay to a neighbour.
  func relayCount(to name: PeerName) -> Int {
    guard !topology.limited.contains(name) else { return 0 }
    return (topology.peers[name]?.connections ?? []).count {
      $0.isEstablished && sessionOfPeer[$0.peer] != nil && defaultHop(to: $0.peer) == $0.peer
        && topology.peers[$0.peer]?.declinesToRelay == false && !topology.limited.contains($0.peer)
    }
  }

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
