// SPDX-License-Identifier: Apache-2.0

import Inet

/// Descriptions that were asked for, each of one neighbour at a time, however many offer it.
///
/// While hosts start or find each other again, descriptions change all the time and are long. So
/// one that has just come, or that its peer is about to tell, is asked for only after a pause.
struct PendingPeerFetches: Sendable {
  /// A description that a neighbour has.
  struct Offer: Sendable {
    let version: PeerVersion
    let neighbour: PeerName
  }

  private struct Entry: Sendable {
    /// Whose answer is waited for; nil: a pause is.
    let asked: PeerName?
    let until: MeshInstant
    /// The best of what was offered since.
    var next: Offer?
  }

  private var entries: [PeerName: Entry] = [:]
  /// When an answer may be overdue, or a pause over; nil: nothing is waited for.
  private(set) var deadline: MeshInstant?

  /// Notes an offer; whether its neighbour is to be asked now, which it is not if that `canWait`.
  mutating func record(_ offer: Offer, canWait: Bool, now: MeshInstant) -> Bool {
    let name: PeerName = offer.version.name
    if let entry = entries[name], entry.asked != nil || offer.neighbour != name {
      if offer.version.version >= entry.next?.version.version ?? 0 { entries[name]?.next = offer }
      return false
    }
    guard entries.count < TopologyUpdate.peerCountMax else { return false }
    let until: MeshInstant = now.advanced(by: MeshTiming.answer)
    entries[name] =
      canWait
      ? Entry(asked: nil, until: until, next: offer) : Entry(asked: offer.neighbour, until: until)
    deadline = deadline.earlier(until)
    return !canWait
  }

  /// A neighbour has described a peer; if that was the answer, a pause begins, of 10 ms for each of
  /// the peer's connections.
  mutating func answered(_ peer: PeerDescription, by neighbour: PeerName, now: MeshInstant) {
    guard let entry = entries[peer.name], entry.asked == neighbour else { return }
    let until: MeshInstant = now.advanced(
      by: min(.milliseconds(1 + 10 * peer.connections.count), MeshTiming.answer))
    entries[peer.name] = Entry(asked: nil, until: until, next: entry.next)
    deadline = deadline.earlier(until)
  }

  /// Ends pauses that are over, and waits no longer for answers that are overdue or of a neighbour
  /// that is `gone`; what was offered meanwhile, by name.
  mutating func giveUp(now: MeshInstant, gone: PeerName? = nil) -> [Offer] {
    let over: [PeerName: Entry] = entries.filter {
      $0.value.until <= now || gone != nil && $0.value.asked == gone
    }
    for name in over.keys { entries[name] = nil }
    deadline = entries.values.map(\.until).min()
    return over.values.compactMap(\.next).sorted { $0.version.name < $1.version.name }
  }
}
