// SPDX-License-Identifier: Apache-2.0

import Inet

/// Tracks requests for peer descriptions, so that each is fetched from one neighbour at a time.
///
/// Descriptions are large and change rapidly during convergence. A fetch is therefore delayed if
/// the description has just arrived or its peer is about to push it.
struct PendingPeerFetches: Sendable {
  /// A peer description version advertised by a neighbour.
  struct Offer: Sendable {
    let version: PeerDescriptionVersion
    let neighbour: PeerName
  }

  private struct Entry: Sendable {
    /// The neighbour that was asked, or nil during a hold-down.
    let asked: PeerName?
    /// When the request times out or the hold-down ends.
    let until: MeshInstant
    /// The newest version advertised during the request or hold-down, to fetch afterwards.
    var next: Offer?
  }

  private var fetches: [PeerName: Entry] = [:]
  /// The earliest request timeout or hold-down expiry.
  private(set) var deadline: MeshInstant?

  /// Records an advertisement and returns whether to fetch it now. `canWait` defers the fetch.
  mutating func record(_ offer: Offer, canWait: Bool, now: MeshInstant) -> Bool {
    let name: PeerName = offer.version.name
    if let entry = fetches[name], entry.asked != nil || offer.neighbour != name {
      if offer.version.version >= entry.next?.version.version ?? 0 { fetches[name]?.next = offer }
      return false
    }
    guard fetches.count < TopologyUpdate.peerCountMax else { return false }
    let until: MeshInstant = now.advanced(by: MeshTiming.answer)
    fetches[name] =
      canWait
      ? Entry(asked: nil, until: until, next: offer) : Entry(asked: offer.neighbour, until: until)
    deadline = deadline.earlier(until)
    return !canWait
  }

  /// Completes a fetch and starts a hold-down of 10 ms per connection of the described peer.
  mutating func answered(_ peer: PeerDescription, by neighbour: PeerName, now: MeshInstant) {
    guard let entry = fetches[peer.name], entry.asked == neighbour else { return }
    let until: MeshInstant = now.advanced(
      by: min(.milliseconds(1 + 10 * peer.connections.count), MeshTiming.answer))
    fetches[peer.name] = Entry(asked: nil, until: until, next: entry.next)
    deadline = deadline.earlier(until)
  }

  /// Removes expired entries and requests to the `gone` neighbour. Returns their deferred offers,
  /// sorted by name.
  mutating func giveUp(now: MeshInstant, gone: PeerName? = nil) -> [Offer] {
    let over: [PeerName: Entry] = fetches.filter {
      $0.value.until <= now || gone != nil && $0.value.asked == gone
    }
    for name in over.keys { fetches[name] = nil }
    deadline = fetches.values.map(\.until).min()
    return over.values.compactMap(\.next).sorted { $0.version.name < $1.version.name }
  }
}
