// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Inet

/// The kernel's routes to the peers' underlay addresses.
struct PeerRoutes {
  /// How each neighbour's underlay address is reached.
  private(set) var underlayPaths: [UnderlayAddress: UnderlayPath] = [:]
  private(set) var overlayRouted = OverlayRoutedHosts(sources: [])
  /// The peers' addresses whose route has come to lead into the overlay. The routes are tracked
  /// until that ends, although the sessions do not survive.
  private(set) var loopedHosts: Set<UnderlayAddress> = []
  /// The source address of each route. A source outlasts its route, so that a new address is a
  /// change even after a gap.
  private(set) var sources: [UnderlayAddress: UnderlayAddress] = [:]

  func isUsable(_ address: UnderlayAddress) -> Bool {
    underlayPaths[address]?.isOpen == true && !overlayRouted.contains(address)
  }

  var loopProblem: String? {
    loopedHosts.min().map {
      "the route to the peer at \($0) leads into the overlay itself: see 'ip route get \($0)', and "
        + "add a route for that address through the underlay"
    }
  }

  mutating func setOverlayAddresses(_ addresses: [IPv4Address]) {
    overlayRouted = OverlayRoutedHosts(sources: addresses)
  }

  /// Keeps the routes to the `wanted` addresses, of which sessions have those `inUse`.
  mutating func record(
    _ all: [UnderlayAddress: UnderlayPath], wanted: Set<UnderlayAddress>,
    inUse: Set<UnderlayAddress>
  ) {
    overlayRouted.record(all)
    let kept: [UnderlayAddress: UnderlayPath] = all.filter { wanted.contains($0.key) }
    guard kept != underlayPaths else { return }
    underlayPaths = kept
    let used: Set<UnderlayAddress> = loopedHosts.union(inUse)
    // A peer's private address may well be routed through the overlay, as between two LANs.
    loopedHosts = Set(kept.keys.filter { used.contains($0) || !$0.isPrivate })
      .filter { overlayRouted.leadsIntoOverlay(kept[$0]) }
    sources = kept.reduce(into: [:]) { $0[$1.key] = $1.value.source ?? sources[$1.key] }
  }
}
