// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// Finds the peers that do not isolate subnets outside the allocation range. They can only have
/// joined, or been downgraded, after such a network was created.
struct IsolationConfirmations {
  /// How many seconds a peer has to answer.
  private static let timeout: Int = 7

  private var confirmed: Set<PeerName> = []
  /// For how many seconds each other peer has been asked.
  private var waited: [PeerName: Int] = [:]
  private var uids: [PeerName: UInt64] = [:]

  mutating func confirm(_ peer: PeerName) {
    confirmed.insert(peer)
    waited[peer] = nil
  }

  /// Call every second. Returns those of `peers` to query now, and forgets all other peers.
  mutating func advance(with peers: Set<PeerName>) -> [PeerName] {
    confirmed.formIntersection(peers)
    waited = Dictionary(
      uniqueKeysWithValues: peers.subtracting(confirmed).map { ($0, waited[$0, default: 0] + 1) })
    return waited.filter { $1 % 60 == 1 || $1 == 4 }.keys.sorted()
  }

  /// Call when peers disconnect or restart, as they may return with another version.
  mutating func forget(_ peers: [PeerName]) {
    confirmed.subtract(peers)
    for peer in peers { waited[peer] = nil }
  }

  /// A peer that restarts quickly never leaves the topology, but gets a new UID.
  mutating func setUIDs(_ new: [PeerName: UInt64]) {
    forget(uids.filter { new[$0.key] != $0.value }.map(\.key))
    uids = new
  }

  var overdue: [PeerName] { waited.filter { $1 > Self.timeout }.keys.sorted() }
}
