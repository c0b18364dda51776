// SPDX-License-Identifier: Apache-2.0

import Inet
import Telemetry

/// Schedules the punch rounds with one peer (docs/internals/paths.md).
struct PathFinder: Sendable {
  /// The state that the finders of all peers share.
  struct Host: Sendable {
    var candidates = PathCandidates()
    /// The host-wide budget for port searches through NATs with unpredictable mappings.
    var searches = PortSearch()
    /// The local UDP ports that NAT traversal may open; empty if it may open none.
    var traversalPorts: Range<UInt16> = 0..<0
    var usedPorts: @Sendable () -> Set<UInt16> = { [] }
    var nat64: [NAT64Prefix] = []
    /// The traversal ports in use, counted for each peer.
    var openPortCount: Int = 0
  }

  /// The pause after each failed round. From 35 s on, Linux routers forget earlier probes.
  private static let pauses: [Int] = [0, 0, 1, 2, 4, 8, 35, 0, 0, 35, 60, 120, 600, 1800]
  private static let busyPauseMax: Int = 35
  private static let busyPeriod: Duration = .seconds(60)
  /// The lower name begins most rounds, so that the roles of the two ends agree.
  private static let followerDelay: Duration = .seconds(2)

  /// Whether this host has the lower peer name, and therefore begins most rounds.
  private let isLeader: Bool
  /// The peer's latest offer.
  private(set) var remote = PathOffer()

  /// The hole-punching round in progress, if any.
  private var round: PunchRound?
  private var roundNumber: UInt32 = 0
  private var failedRounds: Int = 0
  private var nextRoundAt: MeshInstant? = MeshInstant(nanoseconds: 0)
  private var hadPath: Bool = false
  /// Until when the peer counts as exchanging frames with this host; nil if it is idle.
  private var busyUntil: MeshInstant?
  /// A budget of seconds with received frames that count as floods, such as ARP, not as traffic.
  private var floodAllowance = TokenBucket(countMax: 3, pause: .seconds(10))
  /// Rate-limits hole-punching rounds, which bounds the probes that the peer can cause.
  private var rounds = TokenBucket(countMax: 12, pause: .seconds(2))

  init(own: PeerName, peer: PeerName) { isLeader = own < peer }

  /// When to call `advance`.
  var deadline: MeshInstant? { round == nil ? nextRoundAt : round?.deadline }

  /// The address that a port search probes from ports without a socket.
  var searchTarget: UnderlayAddress? {
    round?.role == .searcher ? remote.candidates.outside?.address : nil
  }

  /// Begins again without backoff, because the network has changed.
  mutating func restart(now: MeshInstant) { (round, failedRounds, nextRoundAt) = (nil, 0, now) }

  private var hasTraffic: Bool { busyUntil != nil || remote.hasTraffic }

  /// Whether the first search has passed, possibly as a plain round for lack of budget.
  private var hasMissedSearch: Bool {
    failedRounds > 2 || (failedRounds > 0 && round?.role ?? .plain == .plain)
  }

  /// Records whether frames were sent to the peer in the last second.
  mutating func recordSecond(hasFrames: Bool, now: MeshInstant) {
    if busyUntil.isDue(now) { busyUntil = nil }
    if hasFrames { recordTraffic(now: now) }
  }

  /// Records a second in which relayed frames arrived from the peer.
  mutating func recordReceived(now: MeshInstant) {
    if !floodAllowance.take(now: now) { recordTraffic(now: now) }
  }

  /// New traffic ends the backoff.
  private mutating func recordTraffic(now: MeshInstant) {
    if busyUntil == nil, !hadPath, hasMissedSearch { restart(now: now) }
    busyUntil = now.advanced(by: Self.busyPeriod)
  }

  // MARK: Timers

  /// Sends the probes that are due, and returns an offer for the peer if one is due.
  mutating func advance(
    _ host: inout Host, _ prober: inout PathProber, random: inout some RandomNumberGenerator,
    now: MeshInstant
  ) -> PathOffer? {
    if hadPath != prober.hasPath {
      (hadPath, failedRounds) = (prober.hasPath, 0)
      nextRoundAt = hadPath ? nextRound(host, prober, now: now) : now
    }
    if let batch: PunchRound.Batch = round?.advance(now: now) { send(batch, by: &prober, now: now) }
    if round != nil, round?.deadline == nil {
      (round, nextRoundAt) = (nil, nextRound(host, prober, now: now))
      if !prober.hasPath { failedRounds += 1 }
    }
    if round == nil, nextRoundAt.isDue(now) {
      begin(roundNumber &+ 1, as: plannedRole(host), &host, prober, random: &random, now: now)
    }
    guard let round, round.isOfferDue else { return nil }
    self.round?.isOfferDue = false
    return PathOffer(
      candidates: host.candidates, round: roundNumber, completedSteps: round.completedSteps,
      role: round.role, hasPath: prober.hasPath, hasTraffic: busyUntil != nil, port: round.port)
  }

  private func nextRound(_ host: Host, _ prober: PathProber, now: MeshInstant) -> MeshInstant? {
    // Hosts behind one NAT keep looking for a path that avoids the NAT.
    let sharesNAT: Bool = host.candidates.outside?.address == remote.candidates.outside?.address
    let isLocal: Bool = prober.path.map { prober.localCandidates.contains($0.route.remote) } == true
    if prober.hasPath, isLocal || !sharesNAT { return nil }
    let index: Int = min(prober.hasPath ? .max : failedRounds, Self.pauses.count - 1)
    let seconds: Int = min(Self.pauses[index], hasTraffic ? Self.busyPauseMax : .max)
    return now.advanced(by: .seconds(seconds) + (isLeader ? .zero : Self.followerDelay))
  }

  /// Two port searches with opposite roles follow the first plain round, and repeat rarely.
  private func plannedRole(_ host: Host) -> PunchRound.Role {
    guard isLeader, !hadPath else { return .plain }
    let (ours, theirs) = (host.candidates.mapping, remote.candidates.mapping)
    let first: PunchRound.Role = ours.rawValue >= theirs.rawValue ? .searcher : .listener
    switch failedRounds % 32 {
    case 1, 8: return first
    case 2, 9: return first.counterpart
    default: return .plain
    }
  }

  private mutating func begin(
    _ roundNumber: UInt32, as role: PunchRound.Role, _ host: inout Host, _ prober: PathProber,
    random: inout some RandomNumberGenerator, now: MeshInstant
  ) {
    self.roundNumber = roundNumber
    guard rounds.take(now: now) else {
      return (round, nextRoundAt) = (nil, now.advanced(by: rounds.wait(now: now)))
    }
    round = PunchRound(admits(role, &host, prober, now: now) ? role : .plain, now: now)
    if round?.role == .searcher { round?.port = .random(in: host.traversalPorts, using: &random) }
  }

  private func admits(
    _ role: PunchRound.Role, _ host: inout Host, _ prober: PathProber, now: MeshInstant
  ) -> Bool {
    let (ours, theirs): (PathCandidates, PathCandidates) = (host.candidates, remote.candidates)
    switch role {
    case .plain: return true
    case .listener:
      return host.searches.admit(searcher: theirs, listener: ours, hasTraffic: hasTraffic, now: now)
    case .searcher:
      return !host.traversalPorts.isEmpty && hasRoomForPort(host, prober)
        && host.searches.admit(searcher: ours, listener: theirs, hasTraffic: hasTraffic, now: now)
    }
  }

  private func hasRoomForPort(_ host: Host, _ prober: PathProber) -> Bool {
    prober.searched != nil
      || host.openPortCount < PortSearch.openPortCountMax(hasTraffic: hasTraffic)
  }

  private func send(_ batch: PunchRound.Batch, by prober: inout PathProber, now: MeshInstant) {
    for route in batch.routes {
      if round?.role == .searcher {
        let probe = PathProbe(kind: .search, value: route.localPort ?? 0, sequence: roundNumber)
        prober.send(probe, on: route, timeToLive: batch.timeToLive)
      } else if batch.timeToLive == nil {
        prober.ping(route, now: now)
      } else if route.remote.address.isIPv6 || prober.localCandidates.contains(route.remote) {
        if batch.isFirstStep { prober.ping(route, now: now) }
      } else {
        prober.send(PathProbe(kind: .opener), on: route, timeToLive: batch.timeToLive)
      }
    }
  }

  // MARK: Messages

  mutating func receive(
    _ offer: PathOffer, _ host: inout Host, _ prober: inout PathProber,
    random: inout some RandomNumberGenerator, now: MeshInstant
  ) {
    let isNewlyBusy: Bool = offer.hasTraffic && !hasTraffic && hasMissedSearch
    if isNewlyBusy || offer.candidates.adds(to: remote.candidates) { failedRounds = 0 }
    (remote, prober.localCandidates) = (offer, offer.candidates.local)
    if offer.role == .listener { openFoundPort(offer.port, host, &prober, now: now) }
    if offer.round > roundNumber {
      if !offer.hasPath { prober.suspend(now: now) }
      begin(offer.round, as: offer.role.counterpart, &host, prober, random: &random, now: now)
    } else if round == nil, offer.completedSteps == 0 {
      // The peer has lost its state, or has missed our last round.
      nextRoundAt = now
    }
    guard offer.round == roundNumber, round != nil else { return }
    if round?.routes == nil {
      if round?.role != offer.role.counterpart { round?.role = .plain }
      let routes: [PathRoute] = routes(host, prober, random: &random)
      round?.setRoutes(routes)
    }
    round?.recordRemoteSteps(offer.completedSteps, now: now)
  }

  private func routes(
    _ host: Host, _ prober: PathProber, random: inout some RandomNumberGenerator
  ) -> [PathRoute] {
    guard let round, round.role != .plain else {
      let families: [AddressFamily] = host.candidates.all.map(\.address.family)
      let usable: [UnderlaySocketAddress] = remote.candidates.all.flatMap {
        host.nat64.translations(of: $0) + [$0]
      }.filter {
        !host.candidates.local.contains($0) && families.contains($0.address.family)
      }
      return usable.map { PathRoute(remote: $0) } + [prober.searched?.route].compactMap(\.self)
    }
    guard let outside: UnderlaySocketAddress = remote.candidates.outside else { return [] }
    return round.role == .searcher
      ? PortSearch.searcherRoutes(
        to: outside, from: round.port, within: host.traversalPorts, except: host.usedPorts())
      : PortSearch.listenerRoutes(to: outside, searcherPort: remote.port, random: &random)
  }

  private mutating func openFoundPort(
    _ port: UInt16, _ host: Host, _ prober: inout PathProber, now: MeshInstant
  ) {
    guard host.traversalPorts.contains(port), !prober.hasPath, hasRoomForPort(host, prober),
      let outside: UnderlaySocketAddress = remote.candidates.outside
    else { return }
    let route = PathRoute(remote: outside, localPort: port)
    guard route != prober.searched?.route, rounds.take(now: now) else { return }
    prober.open(route, now: now)
    prober.ping(route, now: now)
    if round?.role == .searcher { round?.setRoutes([]) }
  }

  /// Notes the port from which the searcher's first probe has arrived.
  mutating func receive(_ probe: PathProbe) {
    guard probe.kind == .search, probe.sequence == roundNumber, round?.role == .listener,
      round?.port == 0
    else { return }
    round?.port = probe.value
    round?.isOfferDue = true
    round?.setRoutes([])
  }
}
