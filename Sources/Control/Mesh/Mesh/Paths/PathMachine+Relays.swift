// SPDX-License-Identifier: Apache-2.0

import Inet

// Measures the paths through common neighbours, and chooses among them without forming loops.
//
// A relay is always the peer's neighbour. A host that is not the peer's neighbour therefore gets
// closer with any relay. One that is needs the relay's promise to send straight to the peer, and
// makes no such promise itself meanwhile.
extension PathMachine {
  /// The round trip below which no relay can be enough of a gain.
  private static let nearRoundTrip: Duration = .milliseconds(8)
  /// The interval between looks for a faster relay, for less than steady traffic on a sound path.
  private static let trickleQueryPause: Duration = .seconds(30)

  func chosenRelays(_ mesh: MeshView) -> [PeerName: PeerName] {
    tables.keys.reduce(into: [:]) { $0[$1] = chosenRelay(to: $1, mesh) }
  }

  /// The chosen relay, unless the topology has changed so that it no longer qualifies.
  private func chosenRelay(to name: PeerName, _ mesh: MeshView) -> PeerName? {
    guard let relay: PeerName = tables[name]?.choice.relay, mesh.isRelay(relay, to: name),
      mesh.routes.established.unicast[name] != name || isPromised(tables[name]?.legs[relay], mesh)
    else { return nil }
    return relay
  }

  private func isPromised(_ leg: RelayLeg?, _ mesh: MeshView) -> Bool {
    guard let leg, leg.flags.contains(.isPromised) else { return false }
    return mesh.now < leg.queriedAt.advanced(by: PathTable.promiseUse)
  }

  /// The topology's relay first, then the others that have reported.
  func relayCandidates(to name: PeerName, _ table: PathTable, _ mesh: MeshView) -> [PathCandidate] {
    let isNeighbour: Bool = table.defaultHop == name
    let others: [PeerName] = table.legs.keys.sorted().filter {
      $0 != table.defaultHop && mesh.isRelay($0, to: name)
    }
    return ([isNeighbour ? nil : table.defaultHop].compactMap(\.self) + others).map { relay in
      var candidate = PathCandidate(kind: .relay(relay), isFresh: false)
      let first: PathTable? = tables[relay]
      if first?.isSilent == true { candidate.obstacle = .silent }
      guard let leg: RelayLeg = table.legs[relay] else { return candidate }
      candidate.quality = leg.quality.flatMap { first?.straightMonitor?.quality?.followed(by: $0) }
      candidate.isFresh = leg.queriedAt.duration(to: mesh.now) < .seconds(4)
      if !leg.flags.contains(.isUp) { candidate.obstacle = .silent }
      guard isNeighbour else { return candidate }
      if table.promiseEnd != nil || !leg.flags.contains(.isStraight) {
        candidate.obstacle = candidate.obstacle ?? .mayLoop
      }
      candidate.isReady = isPromised(leg, mesh) && mesh.forwarding.endToEnd[name]?.sealing != nil
      return candidate
    }
  }

  func isNextHopOutdated(_ name: PeerName, _ mesh: MeshView) -> Bool {
    let index: Int = mesh.forwarding.peers.indices.partitionPoint {
      mesh.forwarding.peers[$0].name < name
    }
    guard index < mesh.forwarding.peers.count, mesh.forwarding.peers[index].name == name,
      let hop: PeerName = chosenRelay(to: name, mesh) ?? tables[name]?.defaultHop
    else { return false }
    return mesh.forwarding.peers[index].nextHop ?? hop != hop
  }

  // MARK: Asking relays

  /// Asks the relays that could be of use about their legs. Returns when to do so again.
  mutating func queryRelays(
    about name: PeerName, _ peering: MeshConnection.PeerState?, _ table: inout PathTable,
    _ mesh: MeshView, _ context: inout MeshContext
  ) -> MeshInstant? {
    guard mesh.options.hasIdentity, table.defaultHop != nil, peering?.isDistant != false else {
      return nil
    }
    let (choice, isNeighbour) = (table.choice, table.defaultHop == name)
    let promiseEnd: MeshInstant? = choice.relay.flatMap { isNeighbour ? table.legs[$0] : nil }?
      .queriedAt.advanced(by: PathTable.promiseUse)
    let isFar: Bool = table.straightMonitor?.quality?.roundTrip ?? .zero > Self.nearRoundTrip
    let isComparing: Bool =
      table.activity.isInBurst || table.isInDoubt
      || (table.activity.level > .sparse && (choice.relay != nil || isFar))
    guard isComparing || (promiseEnd != nil && table.activity.level > .idle) else {
      return promiseEnd
    }
    let isUrgent: Bool =
      table.activity.level == .steady || table.activity.isInBurst || table.isInDoubt
      || choice.relay != nil || choice.challengingRelay != nil
    let pause: Duration = isUrgent ? .seconds(1) : Self.trickleQueryPause
    if let due = table.legsQueriedAt?.advanced(by: pause), mesh.now < due {
      return promiseEnd.earlier(due)
    }
    let wanted: [PeerName] = [choice.relay, choice.challengingRelay].compactMap(\.self)
    let isFirst: Bool = table.legsQueriedAt?.duration(to: mesh.now) ?? .seconds(2) >= .seconds(2)
    table.queryRound = isFirst ? table.queryRound + 3 - table.queryRound % 3 : table.queryRound + 1
    table.legsQueriedAt = mesh.now
    let asksOthers: Bool =
      table.activity.isInBurst || table.isInDoubt || (isComparing && table.queryRound % 3 == 0)
    let others: [PeerName] =
      asksOthers ? promisingRelays(to: name, turn: table.queryRound / 3, mesh) : []
    for relay in Set(wanted + others).sorted() where mesh.peering(with: relay)?.isMeasured == true {
      let isInBurst: Bool = table.activity.isInBurst
      updateTable(relay, now: mesh.now) { $0.activity.watch(isInBurst: isInBurst, now: $1) }
      let query = PathMessage.legQuery(
        name, at: mesh.now, isInBurst: isInBurst,
        wantsPromise: isNeighbour && wanted.contains(relay))
      if let session = mesh.sessionOfPeer[relay] { context.send(query, on: session) }
    }
    return promiseEnd.earlier(mesh.now.advanced(by: .seconds(1)))
  }

  /// The two nearest relays, and one of the others in turn.
  private func promisingRelays(to name: PeerName, turn: Int, _ mesh: MeshView) -> [PeerName] {
    let all: [(Duration, PeerName)] = (mesh.topology.peers[name]?.connections ?? []).compactMap {
      one in
      guard let first = tables[one.peer]?.straightMonitor?.quality,
        mesh.isRelay(one.peer, to: name)
      else { return nil }
      return (first.roundTrip, one.peer)
    }
    let sorted: [PeerName] = all.sorted { $0 < $1 }.map(\.1)
    let rest: [PeerName] = sorted.dropFirst(2).sorted()
    return sorted.prefix(2) + (rest.isEmpty ? [] : [rest[turn % rest.count]])
  }

  mutating func receive(_ leg: RelayLeg, to name: PeerName, from relay: PeerName, _ mesh: MeshView)
  {
    guard leg.queriedAt <= mesh.now, mesh.isRelay(relay, to: name) else { return }
    let former: UInt16? = tables[name]?.legs[relay]?.frameLengthMax
    updateTable(name, now: mesh.now) { table, now in
      let before: Duration? = table.legs[relay]?.quality?.withoutQueue.roundTrip
      table.legs[relay] = leg
      if leg.flags.contains(.isFull), let time: Duration = leg.quality?.roundTrip {
        table.legs[relay]?.quality?.emptyRoundTrip = min(before ?? time, time)
      }
      guard table.choice.relay == relay else { return }
      if leg.flags.contains(.hasFailed) { table.recordFailure(now: now) }
      if leg.flags.contains(.isFresh) { table.failureEnd = nil }
    }
    if former != leg.frameLengthMax { outputs.append(.relaysChanged) }
  }

  // MARK: Answering as a relay

  mutating func leg(
    to name: PeerName, queriedAt: MeshInstant, isInBurst: Bool, wantsPromise: Bool, _ mesh: MeshView
  ) -> RelayLeg {
    var leg = RelayLeg(queriedAt: queriedAt)
    guard let peering = mesh.peering(with: name), peering.isEstablished else { return leg }
    let table: PathTable? = tables[name]
    let monitor: PathMonitor? = table?.straightMonitor
    leg.quality =
      monitor?.quality
      ?? echoes.roundTrip(to: name).map { PathQuality(roundTrip: $0, loss: 0, sampleCount: 0) }
    leg.frameLengthMax = UInt16(
      clamping: (table?.directPath?.search.mtu ?? peering.overlay.mtu) + 14)
    let isStraight: Bool = table?.choice.relay == nil && table?.choice.challengingRelay == nil
    let hasFailed: Bool = monitor?.isUnresponsive == true || table?.failureEnd != nil
    if leg.quality?.isFull == true { leg.flags.insert(.isFull) }
    if hasFailed { leg.flags.insert(.hasFailed) }
    if !hasFailed || table?.activity.isHeard == true { leg.flags.insert(.isUp) }
    if !hasFailed, monitor?.hasAnswered(within: .milliseconds(1100), now: mesh.now) == true {
      leg.flags.insert(.isFresh)
    }
    if isStraight { leg.flags.formUnion(wantsPromise ? [.isStraight, .isPromised] : .isStraight) }
    updateTable(name, now: mesh.now) { table, now in
      table.activity.watch(isInBurst: isInBurst, now: now)
      if isStraight, wantsPromise { table.promiseEnd = now.advanced(by: PathTable.promiseLifetime) }
    }
    return leg
  }
}
