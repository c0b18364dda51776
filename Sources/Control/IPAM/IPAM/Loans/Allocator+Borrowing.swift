// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Presence

// Asks lenders and borrowers for addresses.
extension AddressAllocator {
  /// Whether this is an ephemeral host. It keeps a copy of the ring, but owns no part of it.
  public var isBorrower: Bool { settings.loanTerm != nil }

  /// Whether another host may use an address, although a local container has it.
  func isLost(_ address: UInt32) -> Bool {
    allocationRange.contains(address)
      && (isBorrower ? !loans.borrowed.contains(address) : loans.lent.contains(address))
  }

  /// Returns the host that decides who gets an address.
  func keeper(of address: UInt32) -> PeerName? {
    loans.table.borrower(of: address) ?? ring.owner(of: address)
  }

  /// Asks a peer for space: a donation between permanent hosts, and otherwise a loan or its end.
  mutating func ask(_ peer: PeerName, for range: AddressRange, _ need: LoanRequest.Need) {
    guard isBorrower || loans.borrowers.contains(peer) else {
      return outbox.add(.request(peer, range))
    }
    // A ring that an ephemeral host has seeded may not have reached its owner.
    if ring.entries.allSatisfy({ $0.version == 0 }) { outbox.add(.state(peer)) }
    loanRequests.append((peer, request(need, [range])))
  }

  private func request(_ need: LoanRequest.Need, _ ranges: [AddressRange]) -> LoanRequest {
    let seconds = UInt32(clamping: settings.loanTerm?.components.seconds ?? 0)
    return LoanRequest(need: need, ranges: ranges, termSeconds: seconds, keyHash: settings.keyHash)
  }

  mutating func recordAnswer(to request: LoanRequest, from peer: PeerName, isGranted: Bool) {
    silent.remove(peer)
    guard request.need != .reserve else { return prefetchedAt = [:] }
    for range in request.ranges where asked[range]?.remove(peer) != nil && !isGranted {
      refused[range, default: []].insert(peer)
    }
  }

  /// Asks for the next block before it is needed, so that containers start while lenders are away.
  mutating func borrowReserve(in subnet: IPv4Prefix) {
    let open: [AddressRange] = openRanges(of: subnet)
    let spareCount: UInt64 = freeRanges(in: open).subtracting(used.reserved).addressCount
    guard spareCount < Self.blockSizeMax / 2 else { return }
    prefetchedAt = prefetchedAt.filter { now - $1 < Self.retryInterval }
    let donors: [PeerName: UInt64] = ring.donors(of: AddressRange(subnet), except: name)
      .filter { loanPeers.contains($0.key) }
    guard !hasLeft, !open.isEmpty, prefetchedAt[subnet] == nil,
      let lender = donors.max(by: { ($0.1, $0.0) < ($1.1, $1.0) })
    else { return }
    prefetchedAt[subnet] = now
    var wanted: LoanRequest = request(.reserve, open)
    wanted.spareCount = UInt8(spareCount)
    loanRequests.append((lender.key, wanted))
  }

  /// Returns the requests for the lost addresses that are allocated here, and for `revoked` ones.
  /// A service's address is released instead, because the host that has it now claims it.
  mutating func regain(besides revoked: [AddressRange]) -> [(PeerName, LoanRequest)] {
    guard !hasLeft else { return [] }
    var wanted: [PeerName: [AddressRange]] = [:]
    for one in held where isLost(one.range.start) {
      if one.holder.isService {
        drop(one.range.start)
      } else if let keeper = keeper(of: one.range.start) {
        wanted[keeper, default: []].append(one.range)
      }
    }
    for owner in revoked.isEmpty ? [] : ring.owners {
      wanted[owner, default: []] += revoked.intersecting(ring.ranges(of: owner))
    }
    return wanted.filter { isHere($0) && !$1.isEmpty }.sorted { $0.key < $1.key }
      .map { ($0, request(.exact, $1.joined())) }
  }

  /// What this host has to change of its own loans: pins, and the return of all if it has left or
  /// has become permanent.
  mutating func takeLoanChanges() -> [Loan] {
    defer { releasedPins = [] }
    let own: [AddressRange] = loans.borrowed.intersecting([allocationRange])
    guard isBorrower, !hasLeft else { return loans.table.loans(in: own).map(\.returned) }
    let gateways: [AddressRange] = held.filter(\.isOfNetwork).map(\.range).joined()
    var pins: [Loan] = loans.table.loans(in: gateways.intersecting(own))
    for index in pins.indices { pins[index].isPinned = true }
    let released: [Loan] = loans.table.loans(in: freeRanges(in: releasedPins.joined()))
    return pins + released.map { Loan(range: $0.range, version: $0.version, state: .returned) }
  }
}
