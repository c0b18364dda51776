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
  /// For each host, the addresses that a host with a lower name lists too.
  private var losses: [PeerName: [AddressRange]] = [:]
  /// The peers that have sent no list since they were found.
  private var awaited: [PeerName: (until: Duration, isTrusted: Bool)] = [:]
  private var askedAt: [PeerName: Duration] = [:]
  private var askers: Set<PeerName> = []
  private var announced: (list: [AddressRange], at: Duration) = ([], .zero)

  public init(name: PeerName) { self.name = name }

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
    for (host, list) in lists.sorted(by: { $0.key < $1.key }) {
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
  public mutating func handle(_ change: PresenceChange, isResuming: Bool, at now: Duration) {
    guard isActive else { return }
    let hosts: PresenceTable = change.table
    for peer in change.found {
      let wasTrusted: Bool = awaited[peer]?.isTrusted ?? change.previous.isPresent(peer)
      (awaited[peer], askedAt[peer]) = ((now + Self.timeout, isResuming || wasTrusted), nil)
      // The peer's own question may have come before this host could answer it.
      if !hosts.ephemeral.contains(name) { askers.insert(peer) }
    }
    func counts(_ peer: PeerName) -> Bool {
      hosts.isPresent(peer) && !hosts.ephemeral.contains(peer)
    }
    awaited = awaited.filter { counts($0.key) }
    lists = lists.filter { $0.key == name || counts($0.key) }
  }

  public mutating func handle(
    _ message: LoanMessage, from peer: PeerName, _ set: AllocatorSet, at now: Duration
  ) {
    guard case .usage(let list, let wantsReply) = message, set.main.isHere(peer) else { return }
    activate(set, at: now)
    awaited[peer] = nil
    lists[peer] = list.isEmpty || set.main.presence.ephemeral.contains(peer) ? nil : list
    if wantsReply { askers.insert(peer) }
  }

  /// Takes the addresses of the local containers, and returns those that must be closed.
  ///
  /// With `isResuming`, lists may be missing, and the ring shows which containers were closed.
  public mutating func admit(
    _ addresses: [IPv4Address], _ set: AllocatorSet, isResuming: Bool
  ) -> Set<IPv4Address> {
    guard isActive, !set.main.isBorrower else { return [] }
    let rings: [AddressRange] = set.all.map(\.allocationRange).joined()
    let held: [IPv4Address] = addresses.filter {
      rings.contains($0.bits) && set.holder(of: $0) != nil && !set.isLost($0)
    }
    let kept: [AddressRange] = lists[name, default: []].subtracting(losses[name] ?? [])
    let closed = Set<IPv4Address>(
      held.filter {
        !kept.contains($0.bits) && (isUsedByPeer($0) || isResuming && set.belongsToPeer($0))
      })
    let open: [AddressRange] = held.filter { !closed.contains($0) }
      .map { AddressRange(single: $0.bits) }.joined()
    lists[name] = open.isEmpty ? nil : open
    return closed
  }

  // MARK: Output

  /// Returns what to send once the containers are closed; a nil peer stands for all.
  public mutating func takeMessages(at now: Duration) -> [(LoanMessage, to: PeerName?)] {
    guard isActive else { return [] }
    for (peer, wait) in awaited where wait.until <= now {
      (awaited[peer], lists[peer]) = (nil, nil)
    }
    askedAt = askedAt.filter { now - $1 < Self.retryInterval }
    // Either list of a conflict may be outdated.
    let rivals: [PeerName] =
      contested.isEmpty ? [] : lists.filter { !$1.intersecting(contested).isEmpty }.map(\.key)
    let due: Set<PeerName> = Set(awaited.keys).union(rivals)
      .filter { $0 != name && askedAt[$0] == nil }
    for peer in due { askedAt[peer] = now }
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
