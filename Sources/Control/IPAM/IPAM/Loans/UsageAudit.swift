// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Presence

/// Keeps containers of two permanent hosts from being open with one address, which a restore or a
/// removal behind a partition can give to both (docs/internals/loans.md).
public struct UsageAudit: Sendable {
  /// How long a peer has to send its list. Weft before 0.7.0 never does.
  private static let timeout: Duration = .seconds(2)
  private static let retryInterval: Duration = .milliseconds(500)
  /// Makes up for lost broadcasts.
  private static let repeatInterval: Duration = .seconds(60)
  /// How long the list of a connected peer lasts without an answer, as after a downgrade.
  private static let listLifetime: Duration = repeatInterval * 3

  private let name: PeerName
  /// False until the cluster is known to have had ephemeral hosts.
  public private(set) var isActive: Bool = false
  /// The addresses of the open containers of this host and its present peers. No list is empty.
  private var lists: [PeerName: [AddressRange]] = [:] {
    didSet { if lists != oldValue { compareLists() } }
  }
  /// The union of the peers' lists.
  private var remote: [AddressRange] = []
  /// The addresses in more than one list.
  private var contested: [AddressRange] = []
  /// For each host, the addresses that a host of a better rank lists too.
  private var losses: [PeerName: [AddressRange]] = [:]
  /// The peers that have sent no list since they were found.
  private var awaited: [PeerName: (until: Duration, isTrusted: Bool)] = [:]
  private var askedAt: [PeerName: Duration] = [:]
  /// When each peer was first asked since its last list.
  private var unansweredSince: [PeerName: Duration] = [:]
  /// The peers whose answer is late. Their lists may be outdated, and rank last.
  private var overdue: Set<PeerName> = [] {
    didSet { if overdue != oldValue { compareLists() } }
  }
  /// True for a peer that has sent a list; false for one that has only let a wait run out.
  private var takesPart: [PeerName: Bool] = [:]
  /// The local addresses that are closed because a peer uses them. The caller stores these.
  public private(set) var closed: Set<IPv4Address>
  /// The addresses that the previous run had closed, while the peers' lists may be missing.
  private var inherited: Set<IPv4Address>
  private var askers: Set<PeerName> = []
  private var announced: (list: [AddressRange], at: Duration) = ([], .zero)

  public init(name: PeerName, closed: Set<IPv4Address>) {
    (self.name, self.closed, inherited) = (name, closed, closed)
  }

  /// The peers with which no frames may be exchanged.
  public var unconfirmedHosts: Set<PeerName> {
    Set(awaited.filter { !$1.isTrusted }.keys).union(losses.keys).subtracting([name])
  }

  public func isUsedByPeer(_ address: IPv4Address) -> Bool { remote.contains(address.bits) }

  private mutating func compareLists() {
    remote = lists.filter { $0.key != name }.flatMap(\.value).joined()
    (contested, losses) = ([], [:])
    let all: [AddressRange] = lists.flatMap(\.value)
    guard all.joined().addressCount < all.addressCount else { return }
    var taken: [AddressRange] = []
    func rank(_ host: PeerName) -> (Int, PeerName) { (overdue.contains(host) ? 1 : 0, host) }
    for (host, list) in lists.sorted(by: { rank($0.key) < rank($1.key) }) {
      let shared: [AddressRange] = list.intersecting(taken)
      if !shared.isEmpty { losses[host] = shared }
      taken = (taken + list).joined()
    }
    contested = losses.flatMap(\.value).joined()
  }

  // MARK: Inputs

  public mutating func activate(_ set: AllocatorSet, at now: Duration) {
    guard !exchange(&isActive, with: true) else { return }
    let hosts: PresenceTable = set.main.presence
    for peer in hosts.connected.subtracting(hosts.ephemeral) {
      awaited[peer] = (now + Self.timeout, true)
    }
  }

  /// With `isResuming`, the peers that are found may have been exchanging frames all along.
  public mutating func handle(
    _ change: PresenceChange, _ set: AllocatorSet, isResuming: Bool, at now: Duration
  ) {
    guard isActive else { return }
    let hosts: PresenceTable = change.table
    // A host without addresses, such as a newcomer, has no container to protect.
    let trustsAll: Bool = isResuming || !change.found.isEmpty && set.held.isEmpty
    for peer in change.found {
      let wasTrusted: Bool = awaited[peer]?.isTrusted ?? change.previous.isPresent(peer)
      awaited[peer] = (now + Self.timeout, trustsAll || wasTrusted || takesPart[peer] == false)
      (askedAt[peer], unansweredSince[peer]) = (nil, nil)
      // The peer's own question may have come before this host could answer it.
      if !hosts.ephemeral.contains(name) { askers.insert(peer) }
    }
    func counts(_ peer: PeerName) -> Bool {
      hosts.isPresent(peer) && !hosts.ephemeral.contains(peer)
    }
    awaited = awaited.filter { counts($0.key) }
    unansweredSince = unansweredSince.filter { counts($0.key) }
    takesPart = takesPart.filter { hosts.wasConnected($0.key) }
    lists = lists.filter { $0.key == name || counts($0.key) }
  }

  public mutating func handle(
    _ message: LoanMessage, from peer: PeerName, _ set: AllocatorSet, at now: Duration
  ) {
    guard case .usage(let list, let wantsReply) = message, set.main.isHere(peer) else { return }
    activate(set, at: now)
    (awaited[peer], unansweredSince[peer], takesPart[peer]) = (nil, nil, true)
    lists[peer] = list.isEmpty || set.main.presence.ephemeral.contains(peer) ? nil : list
    overdue.remove(peer)
    if wantsReply { askers.insert(peer) }
  }

  /// Takes the addresses of the local containers, and returns those that must be closed.
  ///
  /// With `isResuming`, lists may be missing, so what the previous run had closed stays closed.
  public mutating func admit(
    _ addresses: [IPv4Address], _ set: AllocatorSet, isResuming: Bool
  ) -> Set<IPv4Address> {
    guard isActive, !set.main.isBorrower else { return [] }
    let rings: [AddressRange] = set.all.map(\.allocationRange).joined()
    let held: [IPv4Address] = addresses.filter {
      rings.contains($0.bits) && set.holder(of: $0) != nil && !set.isLost($0)
    }
    let kept: [AddressRange] = lists[name, default: []].subtracting(losses[name] ?? [])
    if !isResuming { inherited = [] }
    closed = inherited.union(held.filter { !kept.contains($0.bits) && isUsedByPeer($0) })
    let open: [AddressRange] = held.filter { !closed.contains($0) }
      .map { AddressRange(single: $0.bits) }.joined()
    lists[name] = open.isEmpty ? nil : open
    return closed
  }

  // MARK: Output

  /// Returns what to send once the containers are closed; a nil peer stands for all.
  public mutating func takeMessages(
    _ set: AllocatorSet, at now: Duration
  ) -> [(LoanMessage, to: PeerName?)] {
    guard isActive else { return [] }
    for (peer, wait) in awaited where wait.until <= now {
      awaited[peer] = nil
      if takesPart[peer] == nil, set.main.isHere(peer) { takesPart[peer] = false }
    }
    for (peer, since) in unansweredSince
    where now - since >= Self.listLifetime && set.main.isHere(peer) {
      (lists[peer], unansweredSince[peer]) = (nil, nil)
    }
    overdue = Set(unansweredSince.filter { now - $1 >= Self.timeout }.keys)
    askedAt = askedAt.filter { now - $1 < Self.retryInterval }
    // Either list of a conflict may be outdated, and so may one that keeps an address closed.
    let disputed: [AddressRange] = (contested + closed.map { AddressRange(single: $0.bits) })
      .joined()
    let rivals: [PeerName] =
      disputed.isEmpty ? [] : lists.filter { !$1.intersecting(disputed).isEmpty }.map(\.key)
    let due: Set<PeerName> = Set(awaited.keys).union(rivals)
      .filter { $0 != name && askedAt[$0] == nil }
    for peer in due { (askedAt[peer], unansweredSince[peer]) = (now, unansweredSince[peer] ?? now) }
    let own: [AddressRange] = lists[name] ?? []
    var messages: [(LoanMessage, to: PeerName?)] = due.union(exchange(&askers, with: [])).sorted()
      .map { (.usage(own, wantsReply: due.contains($0)), $0) }
    let isRepeated: Bool = announced.at > .zero && now - announced.at >= Self.repeatInterval
    if own != announced.list || isRepeated {
      announced = (own, now)
      messages.append((.usage(own, wantsReply: false), nil))
    }
    return messages
  }
}
