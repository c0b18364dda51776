// SPDX-License-Identifier: Apache-2.0

import Inet

/// The liveness, round-trip time and MTU of a route that has answered a ping.
struct DirectPath: Sendable {
  /// Short enough for NATs that forget a mapping after 20 s, even if a ping is lost.
  private static let idlePause: Duration = .seconds(8)
  private static let busyPause: Duration = .milliseconds(400)
  private static let retryPause: Duration = .milliseconds(200)
  private static let downPause: Duration = .seconds(1)
  /// Counting pings instead of time keeps a late timer from failing the path.
  private static let unansweredCountMax: Int = 5
  /// How long after the last frame the path counts as busy.
  private static let busyPeriod: Duration = .seconds(10)
  /// IPv4, UDP, sender, sequence, tag, record header and Ethernet header.
  private static let overhead: Int = 86
  /// A path too narrow for IPv6 is no better than the relay.
  private static let mtuMin: Int = 1280

  let route: PathRoute
  /// Whether the remote address is one of the peer's own, rather than a NAT's.
  let isLocal: Bool
  private(set) var roundTrip: Duration
  /// When the path stopped answering; nil while it answers.
  private(set) var downSince: MeshInstant?
  /// Our source port as the peer sees it.
  private(set) var reflectedPort: UInt16 = 0
  private(set) var search: PathMTUSearch

  private var wantedMTU: Int = 0
  private var isMTUMeasured: Bool = false
  private var unansweredPingCount: Int = 0
  private var pingAt: MeshInstant
  /// Until when the path counts as carrying frames, and is pinged more often; nil if idle.
  private var busyUntil: MeshInstant?

  init(_ route: PathRoute, isLocal: Bool, roundTrip: Duration, now: MeshInstant) {
    (self.route, self.isLocal, self.roundTrip, pingAt) = (route, isLocal, roundTrip, now)
    search = PathMTUSearch(
      underlayMTU: 0, overhead: Self.overhead + route.remote.address.extraHeaderLength)
  }

  var isAnswering: Bool { downSince == nil }

  var canCarry: Bool { isAnswering && isMTUMeasured && search.mtu >= min(Self.mtuMin, wantedMTU) }

  var deadline: MeshInstant? { (isSearching ? search.nextDeadline : nil).earlier(pingAt) }

  /// Whether path MTU probing runs. An idle path's MTU is not revalidated.
  private var isSearching: Bool { isAnswering && (busyUntil != nil || !canCarry) }

  /// Prefers the peer's own address to a NAT's, and then a clearly shorter round trip.
  func isWorse(than other: DirectPath) -> Bool {
    guard isAnswering else { return true }
    guard isLocal == other.isLocal else { return other.isLocal }
    return other.roundTrip + .milliseconds(5) < roundTrip * 3 / 4
  }

  // MARK: Liveness

  mutating func recordAnswer(after time: Duration, reflectedPort: UInt16, now: MeshInstant) {
    roundTrip = (roundTrip * 3 + time) / 4
    (unansweredPingCount, downSince, self.reflectedPort) = (0, nil, reflectedPort)
    pingAt = now.advanced(by: busyUntil == nil && isMTUMeasured ? Self.idlePause : Self.busyPause)
  }

  mutating func recordTraffic(now: MeshInstant) {
    if busyUntil == nil { verify(now: now) }
    busyUntil = now.advanced(by: Self.busyPeriod)
  }

  mutating func verify(now: MeshInstant) {
    if unansweredPingCount == 0 { pingAt = now }
  }

  /// Stops using the path until the next answer.
  mutating func suspend(now: MeshInstant) {
    downSince = downSince ?? now
    verify(now: now)
  }

  /// Returns whether a ping is due.
  mutating func takePing(now: MeshInstant) -> Bool {
    guard pingAt <= now else { return false }
    if busyUntil.isDue(now) { busyUntil = nil }
    let hasFailed: Bool = unansweredPingCount >= Self.unansweredCountMax
    if hasFailed { suspend(now: now) } else { unansweredPingCount += 1 }
    pingAt = now.advanced(by: hasFailed ? Self.downPause : Self.retryPause + roundTrip / 4)
    return true
  }

  // MARK: MTU

  /// Returns the MTU to probe. Sizes beyond a container's longest frame are not searched.
  mutating func takeLengthProbe(underlayMTU: Int, overlayMTU: Int, now: MeshInstant) -> Int? {
    let wanted: Int = max(68, min(overlayMTU, underlayMTU - search.overhead))
    guard wanted != wantedMTU else {
      return isSearching ? updateSearch { $0.advance(now: now) } : nil
    }
    wantedMTU = wanted
    search.underlayChanged(wanted + search.overhead, isUsed: isMTUMeasured)
    return search.begin(now: now)
  }

  mutating func updateSearch(_ input: (inout PathMTUSearch) -> Int?) -> Int? {
    defer { if search.candidate == nil { isMTUMeasured = true } }
    return input(&search)
  }
}
