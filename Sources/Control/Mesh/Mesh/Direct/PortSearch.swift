// SPDX-License-Identifier: Apache-2.0

import Inet
import Telemetry

/// The ports and the host-wide budget of searches through a NAT with unpredictable mappings.
///
/// The searcher creates 640 mappings, and the listener admits 768 of 64,512 ports. By the birthday
/// paradox, the two sets overlap in all but 1 of 2,000 searches.
struct PortSearch: Sendable {
  private static let searcherCount: Int = 640
  private static let listenerCount: Int = 768
  /// The limit on local ports in use, each of which needs a socket for every worker.
  static func openPortCountMax(hasTraffic: Bool) -> Int { hasTraffic ? 24 : 12 }

  private var busyPeerSearchBudget = TokenBucket(countMax: 12, pause: .seconds(60))
  /// The search budget for idle peers; small, as a carrier NAT may limit mappings (RFC 6888 REQ-4).
  private var idle = TokenBucket(countMax: 2, pause: .seconds(300))

  /// Returns false if the search is hopeless or over budget.
  mutating func admit(
    searcher: PathCandidates, listener: PathCandidates, hasTraffic: Bool, now: MeshInstant
  ) -> Bool {
    guard searcher.outside != nil, listener.outside != nil, searcher.mapping != .untranslated,
      searcher.canSearch, listener.mapping != .endpointDependent
    else { return false }
    return (hasTraffic && busyPeerSearchBudget.take(now: now)) || idle.take(now: now)
  }

  static func searcherRoutes(
    to remote: UnderlaySocketAddress, from first: UInt16, within ports: Range<UInt16>,
    except used: Set<UInt16>
  ) -> [PathRoute] {
    let rotated: [UInt16] = ports.filter { $0 >= first } + ports.filter { $0 < first }
    return rotated.filter { !used.contains($0) }.prefix(searcherCount).map {
      PathRoute(remote: remote, localPort: $0)
    }
  }

  /// Begins with the ports that a port-preserving or a sequential NAT would assign.
  static func listenerRoutes(
    to remote: UnderlaySocketAddress, searcherPort: UInt16, random: inout some RandomNumberGenerator
  ) -> [PathRoute] {
    var ports: [UInt16] = (0..<4).map { searcherPort &+ $0 }
    ports += (1...16).map { (index: UInt16) in remote.port &+ index * index * 16 }
    ports.removeAll { $0 < 1024 }
    while ports.count < listenerCount { ports.append(.random(in: 1024 ... .max, using: &random)) }
    return ports.map { PathRoute(remote: UnderlaySocketAddress(remote.address, port: $0)) }
  }
}
