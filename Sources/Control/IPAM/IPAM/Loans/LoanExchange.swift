// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Presence

/// A host's end of the protocol by which ephemeral hosts borrow addresses
/// (docs/internals/loans.md). It owns the table, and the allocators decide what is free.
///
/// Inputs give out no address. Claim what must be kept of the addresses that they have freed, and
/// then call `advance`.
public struct LoanExchange: Sendable {
  public enum Effect: Sendable {
    /// Writes or deletes the entry that starts at an address.
    case save(IPv4Address, Loan?)
    /// Sends a message once the earlier saves are durable; nil stands for all peers.
    case announce(LoanMessage, to: PeerName?)
    /// Sends a message once the containers with lost addresses are closed.
    case send(LoanMessage, to: PeerName)
  }

  private static let waitingCountMax: Int = 1024
  /// The peers found this soon after a restart may have been exchanging frames all along.
  private static let startupTime: Duration = .seconds(10)

  private var table = LoanTable()
  private var saved: LoanTable
  private var audit = BorrowerAudit()
  /// The requests that this host cannot judge yet. They expire when their senders retry.
  private var waiting: [(request: LoanRequest, peer: PeerName, since: Duration)] = []
  private var answers: [(request: LoanRequest, peer: PeerName, isGranted: Bool)] = []
  /// The addresses that this host has lost, until their lender has answered a request for them.
  private var revoked: [AddressRange] = []
  /// Nil if a review is due.
  private var reviewedAt: Duration?
  /// When each request of a review was sent, until a retry is due.
  private var askedAt: [PeerName: [LoanRequest: Duration]] = [:]
  private var probedAt: Duration?
  /// The end of `startupTime`.
  public let trustEnd: Duration
  private var effects: [Effect] = []
  /// Whether the table has changed since the last `advance`.
  public private(set) var isChanged: Bool = false

  public init(saved loans: [Loan], _ set: inout AllocatorSet) {
    trustEnd = set.main.now + (loans.isEmpty ? .zero : Self.startupTime)
    table.merge(loans.sorted { $0.range.start < $1.range.start })
    saved = table
    guard !loans.isEmpty else { return }
    publish(to: &set)
    set.withEach { $0.listenFirst() }
    disown(loans, &set)
  }

  /// All entries, in address order.
  public var loans: [Loan] { table.loans }

  /// The peers with which no frames may be exchanged.
  public func unconfirmedHosts(_ set: AllocatorSet) -> Set<PeerName> {
    audit.unconfirmed(set.main.presence, set.main.loans)
  }

  /// Whether an address was taken back from this host, which has yet to ask for it.
  public func mayRegain(_ address: IPv4Address) -> Bool { revoked.contains(address.bits) }

  // MARK: Inputs

  /// Returns the entries that were new to this host.
  public mutating func handle(
    _ message: LoanMessage, from peer: PeerName, _ set: inout AllocatorSet, at now: Duration
  ) -> [Loan] {
    let news: [Loan] = merge(message.loans, &set)
    disown(news, &set)
    // Older hosts pass updates on without reading them.
    if message != .update(message.loans), set.main.isHere(peer) {
      set.withEach { _ = $0.loanPeers.insert(peer) }
    }
    switch message {
    case .update, .usage: break
    case .request(let request):
      waiting.removeAll { $0.peer == peer && $0.request == request }
      if waiting.count < Self.waitingCountMax { waiting.append((request, peer, now)) }
    case .answer(let request, let loans):
      answers.append((request, peer, loans.contains { $0.borrower == set.main.name }))
      if request.need == .exact { revoked = revoked.subtracting(request.ranges) }
    case .audit(let corrections):
      // A full table may have skipped the corrections, which would then come again at once.
      guard corrections.isEmpty || table.loans.count + 2 <= LoanTable.countMax else { break }
      effects.append(.send(.statement(statement(set)), to: peer))
    case .statement(let stated):
      let corrections: [Loan] = table.corrections(to: stated)
      if corrections.allSatisfy({ $0.borrower == peer && $0.keyHash == stated.first?.keyHash }) {
        audit.confirm(peer)
      } else {
        audit.doubt(peer)
        effects.append(.send(.audit(corrections), to: peer))
      }
    }
    return news
  }

  public mutating func handle(_ change: PresenceChange, _ set: AllocatorSet) {
    guard !change.found.isEmpty else { return }
    (reviewedAt, probedAt) = (nil, nil)
    let stated: [Loan] = statement(set)
    for peer in change.found {
      askedAt[peer] = nil
      if !change.previous.isPresent(peer), set.main.now >= trustEnd { audit.doubt(peer) }
      if !stated.isEmpty { effects.append(.send(.statement(stated), to: peer)) }
    }
  }

  /// Returns all borrowed addresses, and stops allocating.
  public mutating func leave(_ set: inout AllocatorSet) {
    guard set.main.isBorrower else { return }
    set.withEach { $0.hasLeft = true }
    write(table.loans(to: set.main.name).map(\.returned), &set)
  }

  private func statement(_ set: AllocatorSet) -> [Loan] {
    guard !table.loans.isEmpty else { return [] }
    return set.main.isBorrower
      ? table.loans(to: set.main.name) : table.loans(in: set.held.map(\.range).joined())
  }

  /// Takes back this host's loans to hosts that are gone or have been absent for their term.
  public mutating func expire(_ set: inout AllocatorSet, at now: Duration) {
    guard !table.loans.isEmpty, !set.main.isBorrower else { return }
    let hosts: PresenceTable = set.main.presence
    let overdue: [Loan] = table.running.filter {
      hosts.state(of: $0.borrower) == .absent
        && (hosts.isGone($0.borrower)
          || hosts.age(of: $0.borrower, at: now) >= .seconds($0.termSeconds))
    }
    guard !overdue.isEmpty else { return }
    takeBack(table.loans(in: overdue.ranges.intersecting(set.governedRanges)), &set)
  }

  /// Ends all loans to a host at the operator's request, and returns the number of addresses.
  public mutating func takeBack(from peer: PeerName, _ set: inout AllocatorSet) -> UInt64 {
    let loans: [Loan] = table.loans(to: peer)
    takeBack(loans, &set)
    return loans.ranges.addressCount
  }

  private mutating func takeBack(_ loans: [Loan], _ set: inout AllocatorSet) {
    write(loans.map { $0.takenBack(version: table.nextVersion) }, &set)
  }

  /// Ends the loans to an earlier machine with this host's name, which may still run somewhere.
  private mutating func disown(_ loans: [Loan], _ set: inout AllocatorSet) {
    let (name, keyHash): (PeerName, UInt32) = (set.main.name, set.main.settings.keyHash)
    let foreign: [Loan] = loans.filter { $0.borrower == name && $0.keyHash != keyHash }
    write(foreign.map { $0.takenBack(version: $0.version) }, &set)
    revoked = revoked.subtracting(foreign.ranges)
  }

  /// Frees the gateway and auxiliary addresses of a network that has ended.
  public mutating func unpin(_ subnet: IPv4Prefix, _ set: inout AllocatorSet) {
    let pinned: [AddressRange] = set.main.loans.pinned.intersecting([AddressRange(subnet)])
    guard !pinned.isEmpty else { return }
    let own: [AddressRange] = pinned.intersecting(set.governedRanges)
    takeBack(own.subtracting(set.main.loans.lent).map { Loan(range: $0, version: 0) }, &set)
  }

  // MARK: Output

  /// Serves local and remote requests, and returns the effects in execution order. `mayLend` is
  /// false while the store fails.
  public mutating func advance(
    _ set: inout AllocatorSet, mayLend: Bool, at now: Duration
  ) -> [Effect] {
    for (request, peer, isGranted) in answers {
      set.with(request) { $0.recordAnswer(to: request, from: peer, isGranted: isGranted) }
    }
    if isChanged || !answers.isEmpty || !waiting.isEmpty {
      set.withEach {
        $0.advance(to: now)
        $0.settle()
      }
    }
    if mayLend { answerRequests(&set, at: now) }
    if isChanged || reviewedAt.map({ now - $0 >= AddressAllocator.retryInterval }) ?? true {
      review(&set, at: now)
    }
    for (peer, request) in set.withEach({ exchange(&$0.loanRequests, with: []) }).joined() {
      effects.append(.send(.request(request), to: peer))
    }
    for peer in audit.takeDue(set.main.presence, set.main.loans, at: now) {
      effects.append(.send(.audit([]), to: peer))
    }
    probe(set.main, at: now)
    let saves: [Effect] = isChanged ? takeSaves() : []
    (answers, isChanged) = ([], false)
    return saves + exchange(&effects, with: [])
  }

  /// Finds out which permanent hosts keep the table.
  private mutating func probe(_ allocator: AddressAllocator, at now: Duration) {
    guard allocator.isBorrower || !allocator.loans.lent.isEmpty,
      probedAt.map({ now - $0 >= AddressAllocator.timeout / 3 }) ?? true
    else { return }
    probedAt = now
    for peer in allocator.peers.keys.sorted()
    where allocator.isHere(peer) && !allocator.loanPeers.contains(peer) {
      effects.append(.send(.audit([]), to: peer))
    }
  }

  private mutating func answerRequests(_ set: inout AllocatorSet, at now: Duration) {
    for (request, peer, since) in exchange(&waiting, with: [])
    where now - since < AddressAllocator.retryInterval {
      guard let loans: [Loan] = set.with(request, { $0.answer(request, from: peer) }) else {
        waiting.append((request, peer, since))
        continue
      }
      write(loans, &set)
      // An earlier answer may have been lost.
      let asked: [AddressRange] = request.need == .exact ? request.ranges : loans.ranges
      effects.append(.announce(.answer(request, table.loans(in: asked)), to: peer))
    }
  }

  /// Tidies the table, and asks for the addresses that this host uses without a right to them.
  private mutating func review(_ set: inout AllocatorSet, at now: Duration) {
    guard !table.loans.isEmpty || set.main.isBorrower else { return }
    reviewedAt = set.main.hasRing ? now : nil
    write(table.compaction(of: set.governedRanges), &set)
    write(set.withEach { $0.takeLoanChanges() }.flatMap(\.self), &set)
    let outside: [AddressRange] = set.main.loans.borrowed
      .subtracting(set.all.map(\.allocationRange).joined())
    if !outside.isEmpty {
      let unused: [AddressRange] = outside.subtracting(set.held.map(\.range).joined())
      write(table.loans(in: unused).map(\.returned), &set)
    }
    revoked = revoked.subtracting(set.main.loans.lent)
    askedAt = askedAt.mapValues { $0.filter { now - $1 < AddressAllocator.retryInterval } }
      .filter { !$1.isEmpty }
    for (peer, request) in set.withEach({ $0.regain(besides: revoked) }).joined()
    where askedAt[peer]?[request] == nil {
      askedAt[peer, default: [:]][request] = now
      effects.append(.send(.request(request), to: peer))
    }
  }

  // MARK: The table

  private mutating func write(_ loans: [Loan], _ set: inout AllocatorSet) {
    let news: [Loan] = merge(loans, &set)
    if !news.isEmpty { effects.append(.announce(.update(table.loans(in: news.ranges)), to: nil)) }
  }

  private mutating func merge(_ loans: [Loan], _ set: inout AllocatorSet) -> [Loan] {
    let changes: LoanTable.Changes = table.merge(loans)
    guard !changes.news.isEmpty else { return [] }
    let name: PeerName = set.main.name
    for loan in changes.revoked where loan.borrower != name { audit.doubt(loan.borrower) }
    revoked = (revoked + changes.revoked.filter { $0.borrower == name }.ranges).joined()
    isChanged = true
    publish(to: &set)
    return changes.news
  }

  private func publish(to set: inout AllocatorSet) {
    let view = LoanView(table, for: set.main.name)
    set.withEach { $0.setLoans(view) }
  }

  private mutating func takeSaves() -> [Effect] {
    defer { saved = table }
    let (old, starts): (Set<Loan>, Set<UInt32>) = (Set(saved.loans), Set(loans.map(\.range.start)))
    let deleted: [Effect] = saved.loans.filter { !starts.contains($0.range.start) }
      .map { .save($0.firstAddress, nil) }
    return deleted + loans.filter { !old.contains($0) }.map { .save($0.firstAddress, $0) }
  }
}

extension AllocatorSet {
  /// The addresses whose loans this host ends: its own, and those of rings that have ended.
  fileprivate var governedRanges: [AddressRange] {
    guard !main.isBorrower else { return [] }
    let others: [AddressRange] = all.flatMap {
      [$0.allocationRange].subtracting($0.ring.ranges(of: $0.name))
    }
    return [AddressRange(0, .max)].subtracting(others.joined())
  }

  fileprivate mutating func with<Value>(
    _ request: LoanRequest, _ body: (inout AddressAllocator) -> Value?
  ) -> Value? {
    let address = IPv4Address(bits: request.ranges.first?.start ?? 0)
    return with(rings.first { $0.subnet.contains(address) }, body) ?? nil
  }
}
