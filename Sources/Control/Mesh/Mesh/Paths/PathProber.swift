// SPDX-License-Identifier: Apache-2.0

import Inet
import Telemetry
import Wire

/// Sends and answers the UDP probes of one peer, and keeps the routes that have answered.
struct PathProber: Sendable {
  /// The keepalive interval. Leaves time for retries with NATs that forget a mapping after 20 s.
  static let keepalivePause: Duration = .seconds(15)

  private static let pathCountMax: Int = 5
  private static let pendingCountMax: Int = 64
  /// How long a traversal port stays open without a probe from the peer.
  private static let portLifetime: Duration = .seconds(30)
  /// How long a path is kept without being pinged.
  private static let spareLifetime: Duration = .seconds(60)
  /// The interval between pings to the addresses without a path, while paths are compared.
  private static let addressPause: Duration = .seconds(8)

  private let peer: PeerName
  private(set) var paths: [UDPPath] = []
  /// The route of the session's sleeve link; nil unless pings can be sent on that link.
  private(set) var sessionRoute: PathRoute?
  /// The route that frames use; nil if they use a relay or TCP.
  var usedRoute: PathRoute?
  /// Whether routes other than the session's become paths.
  var acceptsRoutes: Bool = true
  /// Whether pings tell the peer that this host suspects loss, so that both ends measure at once.
  var asksForBurst: Bool = false
  /// The peer's own addresses.
  var localCandidates: [UnderlaySocketAddress] = []
  /// The networks of this host's underlay interface, which count as private.
  var ownNetworks: [UnderlayPrefix] = []
  /// The route that a port search has found, and when to close its local port.
  private(set) var searched: (route: PathRoute, until: MeshInstant)?
  private(set) var deadline: MeshInstant?

  /// The peer's addresses that may answer without hole punching.
  private var openAddresses: [UnderlaySocketAddress] = []
  private var addressesPingedAt: MeshInstant?
  /// The rounds of pings to `openAddresses` that are due regardless of traffic.
  private var addressRoundsLeft: Int = 0
  /// Whether there is too little traffic to compare paths.
  private var isIdle: Bool = true
  /// Whether a ping from the peer restarts this host's ping timer, so that the two ends alternate.
  /// The timer restarts 500 ms early, so with a shorter interval each ping would trigger another.
  private var takesTurns: Bool = true
  private var queuedProbes: [OverlayProbe] = []
  /// The pings on routes without a path.
  private var pendingPings: [(sequence: UInt32, route: PathRoute, sentAt: MeshInstant)] = []
  private var sequence: UInt32 = 0
  private var replyAndICMPRateLimit = TokenBucket(countMax: 64, pause: .milliseconds(5))

  init(peer: PeerName) { self.peer = peer }

  /// The best path besides the session's: the one in use, or else the first that could be.
  var path: UDPPath? {
    paths.filter { $0.route != sessionRoute }.min { precedence(of: $0) < precedence(of: $1) }
  }

  var hasPath: Bool { path?.monitor.state.isWorking == true }

  subscript(route: PathRoute?) -> UDPPath? { paths.first { $0.route == route } }

  /// Orders routes by kind: a private network, another address of the peer, a NAT's address.
  func rank(of route: PathRoute) -> Int {
    guard localCandidates.contains(route.remote) else { return route == sessionRoute ? 1 : 2 }
    let address: UnderlayAddress = route.remote.address
    return address.isPrivate || ownNetworks.contains { $0.contains(address) } ? 0 : 1
  }

  /// Returns why a path cannot carry frames; nil if it can.
  func obstacle(of one: UDPPath) -> PathVerdict? {
    let state: PathState = one.monitor.state
    guard one.route == sessionRoute else {
      return !state.isWorking ? .silent : one.canCarry ? nil : .narrow
    }
    let isLastRoute: Bool = path?.canCarry != true
    return state.isWorking || (isLastRoute && state < .down) ? nil : .silent
  }

  private func precedence(of path: UDPPath) -> Int {
    let isEssential: Bool = path.route == usedRoute || path.route == sessionRoute
    return (isEssential ? 0 : path.canCarry ? 4 : path.monitor.state.isWorking ? 8 : 12)
      + rank(of: path.route)
  }

  // MARK: The set of paths

  mutating func setSessionRoute(_ route: PathRoute?) {
    guard route != sessionRoute else { return }
    paths.removeAll { $0.route == sessionRoute || $0.route == route }
    sessionRoute = route
    if let route { paths.insert(UDPPath(route), at: 0) }
  }

  mutating func record(_ heartbeats: PathEvidence.Heartbeats?) {
    guard let index: Int = paths.firstIndex(where: { $0.route == sessionRoute }) else { return }
    paths[index].monitor.record(heartbeats)
  }

  mutating func setLoaded(_ isLoaded: Bool) {
    for index in paths.indices { paths[index].monitor.queue.isLoaded = isLoaded }
  }

  mutating func setOpenAddresses(_ addresses: [UnderlaySocketAddress], pingsNow: Bool) {
    if pingsNow, !addresses.allSatisfy(openAddresses.contains) { addressRoundsLeft = 3 }
    openAddresses = addresses
  }

  /// Removes the paths that match, except for the session's.
  mutating func removePaths(where matches: (UDPPath) -> Bool = { _ in true }) {
    paths.removeAll { [sessionRoute] in $0.route != sessionRoute && matches($0) }
  }

  /// Stops using the paths that match, except for the session's, until they answer again.
  mutating func suspend(now: MeshInstant, where matches: (UDPPath) -> Bool = { _ in true }) {
    for index in paths.indices where paths[index].route != sessionRoute && matches(paths[index]) {
      paths[index].monitor.suspend(now: now)
    }
  }

  mutating func verify() {
    for index in paths.indices { paths[index].monitor.verify() }
  }

  mutating func open(_ route: PathRoute, now: MeshInstant) {
    removePaths { $0.route.localPort != nil && $0.route != route }
    pendingPings.removeAll { $0.route.localPort != nil }
    searched = (route, now.advanced(by: Self.portLifetime))
  }

  // MARK: Sending

  mutating func takeOutput() -> [OverlayProbe] {
    defer { queuedProbes = [] }
    return queuedProbes
  }

  mutating func send(_ probe: PathProbe, on route: PathRoute, timeToLive: UInt8? = nil) {
    var one = OverlayProbe(
      overlay: .sleeve, peer: peer, frameLength: SleeveControlFrame.heartbeatLength,
      connectionUID: probe.bits)
    (one.route, one.timeToLive) = (route == sessionRoute ? nil : route, timeToLive)
    queuedProbes.append(one)
  }

  mutating func ping(_ route: PathRoute, now: MeshInstant) {
    sequence &+= 1
    if let index: Int = paths.firstIndex(where: { $0.route == route }) {
      paths[index].monitor.recordPing(sequence, now: now)
    } else {
      pendingPings = pendingPings.suffix(Self.pendingCountMax - 1) + [(sequence, route, now)]
    }
    send(PathProbe(kind: .ping, value: asksForBurst ? 1 : 0, sequence: sequence), on: route)
  }

  private mutating func probeLength(_ mtu: Int?, of index: Int) {
    guard let mtu else { return }
    var one = OverlayProbe(overlay: .sleeve, peer: peer, frameLength: mtu + EthernetHeader.length)
    one.route = paths[index].route
    queuedProbes.append(one)
  }

  // MARK: Timers

  /// Sends the probes that are due. A silent path is dropped after `patience`.
  mutating func advance(
    _ pauses: PingPauses, patience: Duration, underlayMTU: Int, overlayMTU: Int, now: MeshInstant
  ) {
    isIdle = pauses.unused == nil
    takesTurns = isIdle && pauses.used ?? Self.keepalivePause >= .seconds(1)
    let needsKeepalive: Bool = sessionRoute == nil || usedRoute != sessionRoute
    let kept: PathRoute? = needsKeepalive ? path?.route : nil
    removePaths { path in
      guard let downSince: MeshInstant = path.monitor.downSince else {
        return path.route != kept && !path.monitor.hasAnswered(within: Self.spareLifetime, now: now)
      }
      return downSince.advanced(by: patience) <= now
    }
    if let searched, searched.until <= now {
      let isUsed: Bool = self[searched.route] != nil
      self.searched = isUsed ? (searched.route, now.advanced(by: Self.portLifetime)) : nil
    }
    deadline = pingAddresses(now: now).earlier(searched?.until)
    for index in paths.indices {
      let route: PathRoute = paths[index].route
      let pause: Duration? = pause(of: paths[index], pauses, isKept: route == kept)
      if paths[index].monitor.pingAt(pause: pause).isDue(now) { ping(route, now: now) }
      deadline = deadline.earlier(paths[index].monitor.pingAt(pause: pause))
      guard route != sessionRoute else { continue }
      if !isIdle { paths[index].searchSoonIfTooNarrow(now: now) }
      let isBusy: Bool = pauses.checksMTU && route == usedRoute
      let mtu: Int? = paths[index].takeLengthProbe(
        underlayMTU: underlayMTU, overlayMTU: overlayMTU, isBusy: isBusy, now: now)
      probeLength(mtu, of: index)
      for length in paths[index].search.accompanyingLengths where mtu != nil {
        probeLength(length, of: index)
      }
      deadline = deadline.earlier(paths[index].searchDeadline(isBusy: isBusy))
    }
  }

  private func pause(of path: UDPPath, _ pauses: PingPauses, isKept: Bool) -> Duration? {
    let wanted: Duration? = path.route == usedRoute ? pauses.used : pauses.unused
    // Heartbeats keep the session's route open, and show when it returns.
    let isNewOrDown: Bool =
      path.isAnswering ? path.monitor.quality?.sampleCount ?? 0 < 3 : path.route != sessionRoute
    guard !isNewOrDown else { return min(wanted ?? .seconds(1), .seconds(1)) }
    return wanted ?? (isKept ? Self.keepalivePause : nil)
  }

  /// Pings the addresses without a path if that is due, and returns when to do so again.
  private mutating func pingAddresses(now: MeshInstant) -> MeshInstant? {
    let routes: [PathRoute] = openAddresses.map { PathRoute(remote: $0) }.filter { self[$0] == nil }
    guard !routes.isEmpty, addressRoundsLeft > 0 || (!isIdle && acceptsRoutes) else {
      return nil
    }
    let pause: Duration = addressRoundsLeft > 0 ? .seconds(1) : Self.addressPause
    if let due = addressesPingedAt?.advanced(by: pause), now < due { return due }
    for route in routes { ping(route, now: now) }
    (addressesPingedAt, addressRoundsLeft) = (now, max(0, addressRoundsLeft - 1))
    return now.advanced(by: pause)
  }

  // MARK: Inputs

  mutating func tooLong(to address: UnderlayAddress, pathMTU: Int, now: MeshInstant) {
    for (index, path) in paths.enumerated()
    where path.route != sessionRoute && path.route.remote.address == address {
      guard replyAndICMPRateLimit.take(now: now) else { return }
      probeLength(paths[index].updateSearch { $0.tooLong(pathMTU: pathMTU, now: now) }, of: index)
    }
  }

  mutating func receiveLengthProbe(_ frame: OverlayControlFrame, now: MeshInstant) {
    guard frame.source.isCandidate, replyAndICMPRateLimit.take(now: now) else { return }
    let mtu = UInt16(clamping: frame.frameLength - EthernetHeader.length)
    send(PathProbe(kind: .lengthVerified, value: mtu), on: route(to: frame.source))
  }

  /// Returns whether the probe answers one of our pings.
  mutating func receive(
    _ probe: PathProbe, from source: UnderlaySocketAddress, now: MeshInstant
  ) -> Bool {
    if searched?.route.remote == source { searched?.until = now.advanced(by: Self.portLifetime) }
    switch probe.kind {
    case .opener, .search, .framesLost: break
    case .ping: answer(probe, on: route(to: source), now: now)
    case .pong: return receivePong(probe, now: now)
    case .lengthVerified: lengthVerified(Int(probe.value), by: source, now: now)
    }
    return false
  }

  /// Workers do not report the local port, so a searched route applies unless the mesh port works.
  private func route(to source: UnderlaySocketAddress) -> PathRoute {
    paths.first { $0.isAnswering && $0.route.remote == source }?.route
      ?? searched.flatMap { $0.route.remote == source ? $0.route : nil }
      ?? PathRoute(remote: source)
  }

  private mutating func answer(_ probe: PathProbe, on route: PathRoute, now: MeshInstant) {
    guard route == sessionRoute || route.remote.isCandidate, replyAndICMPRateLimit.take(now: now)
    else { return }
    send(PathProbe(kind: .pong, value: route.remote.port, sequence: probe.sequence), on: route)
    if let index: Int = paths.firstIndex(where: { $0.route == route && $0.isAnswering }) {
      if takesTurns { paths[index].monitor.postpone(pause: Self.keepalivePause, now: now) }
      return
    }
    // A source address can be forged, so only the answer to our own ping makes a path.
    let isWanted: Bool = !isIdle || rank(of: route) < usedRoute.map(rank) ?? .max
    if self[route] != nil || (acceptsRoutes && isWanted) { ping(route, now: now) }
  }

  private mutating func receivePong(_ probe: PathProbe, now: MeshInstant) -> Bool {
    if let index: Int = pendingPings.firstIndex(where: { $0.sequence == probe.sequence }) {
      let (sequence, route, sentAt) = pendingPings.remove(at: index)
      guard acceptsRoutes, self[route] == nil, sentAt.duration(to: now) < .seconds(5) else {
        return false
      }
      if paths.count >= Self.pathCountMax {
        let worst: UDPPath? = paths.max { precedence(of: $0) < precedence(of: $1) }
        removePaths { $0.route == worst?.route }
      }
      paths.append(UDPPath(route))
      paths[paths.count - 1].monitor.recordPing(sequence, now: sentAt)
    }
    for index in paths.indices where paths[index].monitor.recordPong(probe.sequence, now: now) {
      paths[index].reflectedPort = probe.value
      return true
    }
    return false
  }

  /// A peer with several addresses may answer from another one than was probed.
  private mutating func lengthVerified(
    _ mtu: Int, by source: UnderlaySocketAddress, now: MeshInstant
  ) {
    let waiting: [Int] = paths.indices.filter {
      paths[$0].route != sessionRoute && paths[$0].isAnswering
        && (paths[$0].search.candidate ?? paths[$0].search.mtu == mtu
          || paths[$0].search.accompanyingLengths.contains(mtu))
    }
    let matching: [Int] = waiting.filter { paths[$0].route.remote == source }
    let isKnown: Bool = paths.contains { $0.route != sessionRoute && $0.route.remote == source }
    for index in isKnown ? matching : Array(waiting.prefix(1)) {
      probeLength(paths[index].updateSearch { $0.verified(mtu, now: now) }, of: index)
    }
  }
}
