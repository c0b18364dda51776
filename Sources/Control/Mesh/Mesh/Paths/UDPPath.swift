// SPDX-License-Identifier: Apache-2.0

import Inet

/// A UDP route to a peer that has answered a ping, or that the session's sleeve link uses.
struct UDPPath: Sendable {
  /// IPv4, UDP, sender, sequence, tag, record header and Ethernet header.
  private static let overhead: Int = 86
  /// A path too narrow for IPv6 is no better than the relay.
  private static let mtuMin: Int = 1280

  let route: PathRoute
  var monitor = PathMonitor()
  /// Our source port as the peer sees it.
  var reflectedPort: UInt16 = 0
  /// Unused for the session's route, whose MTU the sleeve link searches.
  private(set) var search: PathMTUSearch

  private var wantedMTU: Int = 0
  private var isMTUMeasured: Bool = false

  init(_ route: PathRoute) {
    self.route = route
    search = PathMTUSearch(
      underlayMTU: 0, overhead: Self.overhead + route.remote.address.extraHeaderLength)
  }

  var isAnswering: Bool { monitor.isAnswering }

  /// Frames stay during a recovery, because the way to a relay often has the same black hole.
  var canCarry: Bool {
    monitor.state.isWorking && isMTUMeasured
      && (search.isRecovering || search.mtu >= min(Self.mtuMin, wantedMTU))
  }

  var isTooNarrow: Bool { monitor.state.isWorking && isMTUMeasured && !canCarry }

  /// The MTU of a path that carries no long frames is not revalidated, unless it is too small.
  func searchDeadline(isBusy: Bool) -> MeshInstant? {
    isAnswering && (isBusy || search.isProbing || !canCarry) ? search.nextDeadline : nil
  }

  /// Returns the MTU to probe. Sizes beyond `overlayMTU` are not searched.
  mutating func takeLengthProbe(
    underlayMTU: Int, overlayMTU: Int, isBusy: Bool, now: MeshInstant
  ) -> Int? {
    let wanted: Int = max(68, min(overlayMTU, underlayMTU - search.overhead))
    guard wanted != wantedMTU else {
      if isBusy, isAnswering { search.recordTraffic(now: now) }
      return searchDeadline(isBusy: isBusy).isDue(now) ? updateSearch { $0.advance(now: now) } : nil
    }
    wantedMTU = wanted
    search.underlayChanged(wanted + search.overhead, isUsed: isMTUMeasured)
    return search.begin(now: now)
  }

  /// Call while there is traffic that the path could carry if it were wider.
  mutating func searchSoonIfTooNarrow(now: MeshInstant) {
    if isTooNarrow { search.search(by: now.advanced(by: .seconds(20))) }
  }

  mutating func updateSearch(_ input: (inout PathMTUSearch) -> Int?) -> Int? {
    defer { if search.candidate == nil { isMTUMeasured = true } }
    return input(&search)
  }
}
