// SPDX-License-Identifier: Apache-2.0

public import Inet

extension AddressAllocator {
  /// Starts establishing the address ring without waiting for the first request.
  public mutating func establish(at now: Duration) {
    advance(to: now)
    guard ring.isEmpty else { return }
    isRingWanted = true
    elect()
    settle()
  }

  /// Creates a ring in which `owner`, by default this host, has the whole range, unless a ring
  /// exists. The caller ensures that no other host does the same.
  ///
  /// If `join` was called, an earlier ring has been lost and containers may still use addresses.
  /// For `claimTime`, only requests for a specific address are then served.
  public mutating func seed(for owner: PeerName? = nil, at now: Duration) {
    advance(to: now)
    guard ring.isEmpty, !hasLeft else { return }
    ring = AddressRing(allocationRange: allocationRange, dividedAmong: [owner ?? name])
    (election, outbox.isNew) = (nil, true)
    if isRingWanted { claimsOnlyDeadline = now + Self.claimTime }
    settle()
  }

  /// Asks for the ring, or else tells the peers that this host can inherit their ranges.
  public mutating func join(at now: Duration) {
    outbox.isNew = true
    establish(at: now)
  }

  /// Makes a Paxos proposal or, as an observer, asks the other peers to. Repeated by `retry`.
  mutating func elect() {
    guard ring.isEmpty, !isProposed else { return }
    isProposed = true
    outbox.isNew = true
    guard election != nil, now - startedAt >= settings.listensBeforeElection else { return }
    election?.propose()
    vote()
  }

  /// Advances Paxos as far as possible, saves our vote, and creates the ring on consensus.
  mutating func vote() {
    guard var election else { return }
    let before = election.vote
    while election.decide() {}
    self.election = election
    if let vote = election.vote, vote != before || isProposed {
      outbox.saves.append(
        .ring(PersistedRingChange(PersistedRingChange.voteKey, .vote(election.me, vote))))
      outbox.isNew = true
    }
    guard let peers = election.result else { return }
    ring = AddressRing(allocationRange: allocationRange, dividedAmong: peers)
    self.election = nil
    outbox.isNew = true
  }
}
