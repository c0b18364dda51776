// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Presence

extension AddressAllocator {
  /// When to call `tick`, or nil if no timer is pending.
  public var deadline: Duration? {
    var times = [retryAt, restartWaitDeadline, claimsOnlyDeadline].compactMap(\.self)
    if let limit = settings.takesOverAfter, !ring.isEmpty {
      let gone = ring.owners.compactMap(presence.missedSince)
      if let first = gone.min() { times.append(max(first + limit, now + Self.retryInterval)) }
    }
    return times.min()
  }

  /// Runs expired timers.
  public mutating func tick(at now: Duration) {
    advance(to: now)
    if let until = restartWaitDeadline, until <= now { restartWaitDeadline = nil }
    if let until = claimsOnlyDeadline, until <= now { claimsOnlyDeadline = nil }
    checkMajority()
    forget()
    takeOverGone()
    if let due = retryAt, due <= now {
      retryAt = nil
      retry()
    }
    settle()
  }

  /// Schedules `retry` if anything is pending; otherwise clears the record of space requests and
  /// refusals.
  mutating func plan() {
    let isWaiting =
      !requests.isEmpty || (isRingWanted && ring.isEmpty) || !ownershipConflicts.isEmpty
      || !unacknowledgedPeers.isEmpty || takeovers.contains { !$0.value.awaits.isEmpty }
    if !isWaiting {
      (retryAt, asked, refused, resentDonations) = (nil, [:], [:], [:])
    } else if retryAt == nil {
      retryAt = now + Self.retryInterval
    }
  }

  /// Repeats unanswered and refused requests to peers.
  private mutating func retry() {
    for peers in asked.values { silent.formUnion(peers) }
    (asked, refused, resentDonations) = ([:], [:], [:])
    isProposed = false
    if isRingWanted || !requests.isEmpty { elect() }
    for peer in unacknowledgedPeers.sorted() { sendQuery(peer) }
    for (peer, dispute) in ownershipConflicts.sorted(by: { $0.key < $1.key }) {
      if now - dispute.since >= Self.timeout, dispute.renewed - dispute.since >= Self.timeout / 2 {
        giveWay(to: peer, dispute)
      } else {
        sendQuery(peer)
      }
    }
    requestConfirmations()
  }

  /// Ends a lasting ownership conflict by yielding all addresses that are not allocated here.
  private mutating func giveWay(to peer: PeerName, _ dispute: OwnershipConflict) {
    ownershipConflicts[peer] = nil
    // Ranges cannot be transferred to an incompatible ring.
    guard incompatiblePeers[peer] == nil else { return }
    let held = dispute.ranges.flatMap { allocations.ranges(in: $0) }
    for range in dispute.ranges.subtracting(held) {
      ring.assign(range, to: peer, above: dispute.version)
    }
    outbox.isNew = true
  }

  /// Removes long-departed peers that own no ranges.
  private mutating func forget() {
    let owners = ring.owners
    for peer in peers.keys where !owners.contains(peer) {
      guard presence.absence(of: peer, at: now) >= Self.memory else { continue }
      peers[peer] = nil
      ownershipConflicts[peer] = nil
      outbox.saves.append(.ring(.peer(peer, nickname: nil)))
      stopAwaiting(peer)
      if takeovers[peer]?.ranges.isEmpty == true { takeovers[peer] = nil }
    }
  }

  /// Reclaims the ranges of peers absent for `takesOverAfter`, if this host has the lowest name in
  /// a majority partition.
  private mutating func takeOverGone() {
    guard settings.takesOverAfter != nil, !ring.isEmpty, hasMajority, !isCutOff else { return }
    guard !others().contains(where: { isHere($0) && $0 < name }) else { return }
    let gone: Set<PeerName> = ring.owners.filter(isLongGone)
    // Mark all as removed first, so that no takeover awaits their confirmation.
    for peer in gone where takeovers[peer] == nil { takeovers[peer] = RangeTakeover() }
    for peer in gone.sorted() { takeOverRanges(peer) }
  }
}
