// SPDX-License-Identifier: Apache-2.0

import Inet
import Telemetry
import Wire

/// Sends and answers the probes of one peer, and selects the best route that answers.
struct PathProber: Sendable {
  private static let pendingCountMax: Int = 64
  /// How long a traversal port stays open without a probe from the peer.
  private static let portLifetime: Duration = .seconds(30)

  private let peer: PeerName
  var path: DirectPath?
  /// The peer's own addresses.
  var localCandidates: [UnderlaySocketAddress] = []
  /// The route that a port search has found, and when to close its local port.
  private(set) var searched: (route: PathRoute, until: MeshInstant)?

  private var queuedProbes: [OverlayProbe] = []
  private var pendingPings: [(sequence: UInt32, route: PathRoute, sentAt: MeshInstant)] = []
  private var sequence: UInt32 = 0
  private var replyAndICMPRateLimit = TokenBucket(countMax: 64, pause: .milliseconds(20))
  /// The packets encrypted for the peer at the last `recordSent`, plus the probes then queued.
  private var expectedCount: UInt64 = 0
  /// The probes sent since the last `recordSent`, which must not count as traffic.
  private var probeCount: UInt64 = 0

  init(peer: PeerName) { self.peer = peer }

  var hasPath: Bool { path?.isAnswering == true }

  var deadline: MeshInstant? { (path?.deadline).earlier(searched?.until) }

  mutating func takeOutput() -> [OverlayProbe] {
    defer { queuedProbes = [] }
    probeCount &+= UInt64(queuedProbes.count)
    return queuedProbes
  }

  /// Keeps a session's heartbeat, which shares the path's key, from counting as traffic.
  mutating func countSessionProbe() { probeCount &+= 1 }

  // MARK: Sending

  mutating func send(_ probe: PathProbe, on route: PathRoute, timeToLive: UInt8? = nil) {
    var one = OverlayProbe(
      overlay: .sleeve, peer: peer, frameLength: SleeveControlFrame.heartbeatLength,
      connectionUID: probe.bits)
    (one.route, one.timeToLive) = (route, timeToLive)
    queuedProbes.append(one)
  }

  mutating func ping(_ route: PathRoute, now: MeshInstant) {
    sequence &+= 1
    pendingPings = pendingPings.suffix(Self.pendingCountMax - 1) + [(sequence, route, now)]
    send(PathProbe(kind: .ping, sequence: sequence), on: route)
  }

  mutating func open(_ route: PathRoute, now: MeshInstant) {
    if path?.route.localPort != nil, path?.route != route { path = nil }
    pendingPings.removeAll { $0.route.localPort != nil }
    searched = (route, now.advanced(by: Self.portLifetime))
  }

  private mutating func probeLength(_ mtu: Int?) {
    guard let mtu else { return }
    var one = OverlayProbe(overlay: .sleeve, peer: peer, frameLength: mtu + EthernetHeader.length)
    one.route = path?.route
    queuedProbes.append(one)
  }

  // MARK: Inputs

  mutating func advance(underlayMTU: Int, overlayMTU: Int, now: MeshInstant) {
    if let searched, searched.until <= now {
      let isUsed: Bool = path?.route == searched.route
      self.searched = isUsed ? (searched.route, now.advanced(by: Self.portLifetime)) : nil
    }
    if let route: PathRoute = path?.route, path?.takePing(now: now) == true {
      ping(route, now: now)
    }
    probeLength(path?.takeLengthProbe(underlayMTU: underlayMTU, overlayMTU: overlayMTU, now: now))
  }

  /// Takes the number of packets encrypted with the peer's keys. Returns whether some were frames.
  mutating func recordSent(_ count: UInt64, now: MeshInstant) -> Bool {
    let expected: UInt64 = expectedCount &+ probeCount
    (expectedCount, probeCount) = (max(count, min(expected, count &+ probeCount)), 0)
    if count > expected { path?.recordTraffic(now: now) }
    return count > expected
  }

  mutating func tooLong(pathMTU: Int, now: MeshInstant) {
    guard replyAndICMPRateLimit.take(now: now) else { return }
    probeLength(path?.updateSearch { $0.tooLong(pathMTU: pathMTU, now: now) })
  }

  mutating func receiveLengthProbe(_ frame: OverlayControlFrame, now: MeshInstant) {
    guard frame.source.isCandidate, replyAndICMPRateLimit.take(now: now) else { return }
    let mtu = UInt16(clamping: frame.frameLength - EthernetHeader.length)
    send(PathProbe(kind: .lengthVerified, value: mtu), on: route(to: frame.source))
  }

  mutating func receive(_ probe: PathProbe, from source: UnderlaySocketAddress, now: MeshInstant) {
    if searched?.route.remote == source { searched?.until = now.advanced(by: Self.portLifetime) }
    switch probe.kind {
    case .opener, .search: break
    case .ping: answer(probe, on: route(to: source), now: now)
    case .pong: receivePong(probe, now: now)
    case .lengthVerified:
      probeLength(path?.updateSearch { $0.verified(Int(probe.value), now: now) })
    }
  }

  /// Workers do not report the local port, so a searched route applies unless the mesh port works.
  private func route(to source: UnderlaySocketAddress) -> PathRoute {
    if let path, path.isAnswering, path.route.remote == source { return path.route }
    return searched.flatMap { $0.route.remote == source ? $0.route : nil }
      ?? PathRoute(remote: source)
  }

  private mutating func answer(_ probe: PathProbe, on route: PathRoute, now: MeshInstant) {
    guard route.remote.isCandidate, replyAndICMPRateLimit.take(now: now) else { return }
    send(PathProbe(kind: .pong, value: route.remote.port, sequence: probe.sequence), on: route)
    // A source address can be forged, so only the answer to our own ping moves the path.
    if !hasPath || (path?.isLocal == false && localCandidates.contains(route.remote)) {
      ping(route, now: now)
    }
  }

  private mutating func receivePong(_ probe: PathProbe, now: MeshInstant) {
    guard let index: Int = pendingPings.firstIndex(where: { $0.sequence == probe.sequence }) else {
      return
    }
    let (_, route, sentAt) = pendingPings.remove(at: index)
    let time: Duration = sentAt.duration(to: now)
    guard time < .seconds(5) else { return }
    if route != path?.route {
      let other = DirectPath(
        route, isLocal: localCandidates.contains(route.remote), roundTrip: time, now: now)
      guard path?.isWorse(than: other) ?? true else { return }
      path = other
    }
    path?.recordAnswer(after: time, reflectedPort: probe.value, now: now)
  }
}
