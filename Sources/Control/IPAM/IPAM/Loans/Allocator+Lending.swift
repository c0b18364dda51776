// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Presence

// Decides which addresses a permanent host lends, and which an ephemeral host returns.
extension AddressAllocator {
  static let blockSizeMax: UInt64 = 16
  /// A block is at most this fraction of the lender's free addresses in the subnet.
  private static let blockDivisor: UInt64 = 32

  /// Serves no request, so that services can claim their addresses first.
  mutating func setLoans(_ view: LoanView) {
    if !loans.lent.subtracting(view.lent).intersecting([allocationRange]).isEmpty {
      refused = refused.mapValues { $0.intersection(view.borrowers) }
      if exchange(&hasRefused, with: false) { outbox.isNew = true }
    }
    (loans, isSpaceCurrent) = (view, false)
    updateSpace()
  }

  /// Returns the changes to the table that answer a request; nil if this host cannot tell yet.
  mutating func answer(_ request: LoanRequest, from peer: PeerName) -> [Loan]? {
    guard hasRing, suspension == nil, presence.connected.contains(peer),
      request.ranges.subtracting([allocationRange]).isEmpty,
      claimsOnlyDeadline == nil || request.need == .exact
    else { return nil }
    updateSpace()
    let offered: [AddressRange] = freeRanges(in: request.ranges).subtracting(withheld)
    if isBorrower {
      return loans.table.loans(in: surplus(of: offered, for: request)).map(\.returned)
    }
    let mayLend: Bool = request.termSeconds > 0 && !hasLeft
    let ranges: [AddressRange] = mayLend ? block(of: offered, for: request) : []
    if request.need == .block, awaitsBorrower(of: ranges) { return nil }
    if ranges.isEmpty, request.need == .block {
      guard request.ranges.allSatisfy({ doubt(about: $0) == nil }) else { return nil }
      hasRefused = true
      outbox.add(.state(peer))
    } else if request.need == .exact, request.ranges.contains(where: { doubt(about: $0) != nil }) {
      return nil
    }
    return (ranges.subtracting(loans.pinned) + ranges.intersecting(loans.pinned)).map {
      Loan(
        range: $0, version: loans.table.nextVersion, borrower: peer, keyHash: request.keyHash,
        termSeconds: request.termSeconds, isPinned: loans.pinned.contains($0.start))
    }
  }

  /// When a partition ends, requests that have waited must not get the addresses of containers that
  /// are about to ask for them again.
  func awaitsBorrower(of ranges: [AddressRange]) -> Bool {
    now < regainDeadline && !loans.takenBack.intersecting(ranges).isEmpty
  }

  func hasLent(_ owner: PeerName) -> Bool {
    !loans.lent.isEmpty && !loans.lent.intersecting(ring.ranges(of: owner)).isEmpty
  }

  /// Reports the hosts that have taken a lender's ranges over, and do not answer about loans.
  func unguardedLoans(at now: Duration) -> [String] {
    ring.owners.subtracting(loanPeers).sorted()
      .filter { isHere($0) && presence.age(of: $0, at: now) > Self.timeout && hasLent($0) }
      .map {
        "\(title(of: $0)) owns addresses of ephemeral hosts, and may give them out again; "
          + "upgrade it to Weft 0.7.0 or later"
      }
  }

  func freeRanges(in ranges: [AddressRange]) -> [AddressRange] {
    var found: [AddressRange] = []
    for range in ranges { free.forEach(in: range) { found.append($0) } }
    return found
  }

  /// Blocks come from the top, and the lender's own containers from the bottom. Ended loans are
  /// therefore adjacent, and join into one entry.
  private func block(of offered: [AddressRange], for request: LoanRequest) -> [AddressRange] {
    guard request.need != .exact else { return offered }
    let open: [AddressRange] = offered.subtracting(loans.pinned).subtracting(used.reserved)
    let size: UInt64 = min(Self.blockSizeMax, max(1, open.addressCount / Self.blockDivisor))
    guard request.need == .block || request.spareCount < size / 2 else { return [] }
    let neverLent: [AddressRange] = open.subtracting(loans.table.loans.ranges)
    let safe: [[AddressRange]] = [
      neverLent.subtracting(used.all).reversed(), loans.oldest(.returned, in: open),
      neverLent.intersecting(used.all),
    ]
    let block: [AddressRange] = Array(safe.joined()).taking(size)
    guard block.isEmpty, request.need == .block else { return block }
    return loans.oldest(.takenBack, in: open).taking(size)
  }

  /// An address that went back to an absent lender would be of use to nobody.
  private func surplus(of offered: [AddressRange], for request: LoanRequest) -> [AddressRange] {
    let idle: [AddressRange] = offered.intersecting(reachableSpace ?? [])
    guard request.need != .exact else { return idle }
    let spare: [AddressRange] = idle.subtracting(used.reserved)
    return spare.taking((spare.addressCount + 1) / 2)
  }
}

extension [AddressRange] {
  /// Returns up to `count` addresses from the top of each range in turn, sorted.
  fileprivate func taking(_ count: UInt64) -> [AddressRange] {
    var (taken, missing): ([AddressRange], UInt64) = ([], count)
    for range in self where missing > 0 {
      let size: UInt64 = Swift.min(missing, UInt64(range.count))
      taken.append(AddressRange(range.end - UInt32(size), range.end))
      missing -= size
    }
    return taken.joined()
  }
}
