// SPDX-License-Identifier: Apache-2.0

internal import Inet

extension AddressAllocator {
  /// Sees to it that there is a ring, even if nobody needs an address yet.
  public mutating func establish(at now: Duration) {
    advance(to: now)
    guard ring.isEmpty else { return }
    isRingWanted = true
    elect()
    settle()
  }

  /// Makes an attempt to agree with the others, or asks them to agree.
  ///
  /// It is repeated by `retry`.
  mutating func elect() {
    guard ring.isEmpty, !isProposed else { return }
    isProposed = true
    outbox.isNew = true
    guard election != nil else { return }
    election?.propose()
    vote()
  }

  /// Votes on what is known, as long as that leads to anything new.
  mutating func vote() {
    guard var election else { return }
    let before = election.vote
    while election.decide() {}
    self.election = election
    if let vote = election.vote, vote != before || isProposed {
      outbox.saves.append(.ring(RingChange(RingChange.voteKey, .vote(election.me, vote))))
      outbox.isNew = true
    }
    guard let peers = election.result else { return }
    ring = AddressRing(allocationRange: allocationRange, dividedAmong: peers)
    self.election = nil
    outbox.isNew = true
  }
}
