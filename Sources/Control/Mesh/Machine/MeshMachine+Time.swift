// SPDX-License-Identifier: Apache-2.0

import Inet

extension MeshMachine {
  /// When `MeshInput.deadline` is due; nil: never.
  public var nextDeadline: MeshInstant? {
    let own = [
      gossipAt, topologyChannel.nextDeadline, routes.dueAt,
      maker.nextDeadline(makerView(withDiscovery: false)),
    ]
    return (own + [connectionsDeadline]).compactMap(\.self).min()
  }

  /// A connection may have something to do earlier than before.
  ///
  /// What is to be done later than before is found out when its old time has come: so no input but
  /// `deadline` has to look at all connections.
  mutating func deadlineChanged(of session: SessionIdentifier) {
    guard let deadline = connections[session]?.nextDeadline else { return }
    connectionsDeadline = min(connectionsDeadline ?? deadline, deadline)
  }

  /// Does everything that is due.
  mutating func advance() {
    let now = now
    if !contests.isEmpty { decideContests() }
    for session in sessions(where: { $0.nextDeadline <= now }) { advance(session) }
    if topologyChannel.collectAt.isDue(now) { collectGarbage() }
    if topologyChannel.newsAt.isDue(now) { tellNews() }
    if let names = topologyChannel.takeAnnouncement(now: now) { announce(names) }
    if let due = gossipAt, due <= now {
      let next = due.advanced(by: MeshTiming.gossip)
      gossipAt = next > now ? next : now.advanced(by: MeshTiming.gossip)
      gossipEverything()
    }
    connectionsDeadline = connections.values.map(\.nextDeadline).min()
    if maker.nextDeadline(makerView(withDiscovery: false)).isDue(now) { isPlanNeeded = true }
  }

  private mutating func advance(_ session: SessionIdentifier) {
    guard let connection = connections[session] else { return }
    guard connection.silenceDeadline > now else { return endSilent(session) }
    guard let peering = connection.peering else { return }
    if peering.heartbeatAt <= now {
      connections[session]?.peering?.heartbeatAt = now.advanced(by: MeshTiming.heartbeat)
      send(.heartbeat, [], on: session)
    }
    if peering.overlay.nextDeadline.isDue(now) {
      let now = now
      withOverlay(of: session) { $0.advance(now: now) }
    }
    if peering.reauthentication?.nextDeadline.isDue(now) == true {
      advanceReauthentication(session)
    }
  }

  private mutating func endSilent(_ session: SessionIdentifier) {
    let isConnection = connections[session]?.peering != nil
    let problem =
      isConnection
      ? "nothing was heard from it for 60 s" : "it did not present itself in time: is it a peer?"
    end(session, SessionEnding(refusal: .slow, problem: problem, isSilence: true))
  }

  /// The sessions of some connections, in order, so that equal inputs lead to equal outputs.
  func sessions(where predicate: (MeshConnection) -> Bool) -> [SessionIdentifier] {
    connections.filter { predicate($0.value) }.keys.sorted { $0.number < $1.number }
  }
}
