// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import HostNetwork
internal import Inet

/// The underlay addresses that this host routes through `weft0`, as between two sites' LANs.
///
/// Probes to such an address travel through the overlay and are answered, so the address looks like
/// a direct path. Choosing that path would send the overlay's packets into the overlay itself.
struct OverlayRoutedHosts {
  private static let countMax: Int = 4096

  /// The addresses of `weft0`, the host's overlay interface.
  private let sources: Set<UnderlayAddress>
  private var hosts: Set<UnderlayAddress> = []

  init(sources: [IPv4Address]) { self.sources = Set(sources.map { UnderlayAddress($0) }) }

  func contains(_ address: UnderlayAddress) -> Bool { hosts.contains(address) }

  /// Adds the hosts whose route has a source address of `weft0`. An address stays after its route
  /// is no longer tracked, so that the next search for a path does not select the address again.
  mutating func record(_ underlayPaths: [UnderlayAddress: UnderlayPath]) {
    if hosts.count > Self.countMax { hosts = [] }
    hosts.subtract(underlayPaths.filter(\.value.isOpen).keys)
    hosts.formUnion(underlayPaths.filter { leadsIntoOverlay($1) }.keys)
  }

  func leadsIntoOverlay(_ path: UnderlayPath?) -> Bool {
    guard case .kernel(let route, _) = path else { return false }
    return sources.contains(route.sourceAddress)
  }
}
