// SPDX-License-Identifier: Apache-2.0

import Inet

/// Maps each short ID to its owner, the claimant with the lowest peer name.
///
/// Claims apply immediately. Releases are resolved in one pass by `refresh`.
struct ShortIDOwners: Sendable {
  /// The owner of each short ID, indexed by that ID; `.unknown` marks a free ID.
  private var owners = [PeerName](repeating: .unknown, count: ShortID.count)
  private var isStale = false

  subscript(shortID: ShortID) -> PeerName? {
    let owner = owners[Int(shortID.number)]
    return owner == .unknown ? nil : owner
  }

  mutating func claim(_ shortID: ShortID?, by name: PeerName) {
    guard let shortID else { return }
    if let owner = self[shortID], owner < name { return }
    owners[Int(shortID.number)] = name
  }

  mutating func release(_ shortID: ShortID?, by name: PeerName) {
    if let shortID, self[shortID] == name { isStale = true }
  }

  /// Recomputes the owners. Call after releases and before the next lookup.
  mutating func refresh(_ peers: [PeerName: PeerDescription]) {
    guard isStale else { return }
    self = ShortIDOwners()
    for (name, peer) in peers { claim(peer.shortID, by: name) }
  }

  /// Returns a random free short ID, or nil if all are taken.
  func unused(random: inout some RandomNumberGenerator) -> ShortID? {
    for _ in 0..<10 {
      let shortID = ShortID(truncating: UInt32.random(in: 0..<4096, using: &random))
      if self[shortID] == nil { return shortID }
    }
    let free = owners.indices.filter { owners[$0] == .unknown }
    return free.randomElement(using: &random).flatMap { ShortID($0) }
  }
}
