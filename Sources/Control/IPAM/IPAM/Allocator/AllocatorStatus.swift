// SPDX-License-Identifier: Apache-2.0

public import Inet
internal import Presence

/// The allocator's status, as shown to users.
public struct AllocatorStatus: Sendable, Equatable {
  /// The allocator's lifecycle state.
  public enum Phase: String, Sendable, Codable {
    /// No address has been requested yet.
    case idle
    /// Peers are running Paxos to agree on the initial ring.
    case electing
    /// This host is an observer and is waiting for the other peers' consensus.
    case priming
    /// The address ring is established.
    case ready
    /// This host has handed over all its ranges.
    case left
  }

  /// The progress of the Paxos election.
  public struct Consensus: Sendable, Equatable {
    /// The number of participants whose votes are known.
    public var knownCount: Int
    public var quorum: Int
  }

  /// An address range and the peer that owns it.
  public struct Entry: Sendable, Equatable {
    public var range: AddressRange
    public var peer: PeerName
    /// The owner's nickname; empty if unknown.
    public var nickname: String
    /// Whether the owner is reachable or is this host.
    public var isReachable: Bool
    public var version: UInt32
  }

  /// The total address space owned by one peer.
  public struct PeerTotal: Sendable, Equatable {
    public var peer: PeerName
    /// The peer's nickname; empty if unknown.
    public var nickname: String
    /// The number of addresses owned.
    public var count: UInt64
    /// Whether the peer is reachable or is this host.
    public var isReachable: Bool
    /// How long the peer has been unreachable from this host; nil if it is reachable.
    public var goneFor: Duration?
  }

  /// An address request that cannot be served yet.
  public struct PendingRequest: Sendable, Equatable {
    public var request: UInt64
    /// The container or other owner that requested the address.
    public var holder: Owner
    /// The claimed address, or the subnet to allocate from.
    public var wanted: IPv4Prefix
    /// Whether a specific address is requested.
    public var isClaim: Bool
    /// How long the request has been waiting.
    public var time: Duration
    public var reason: AllocationWaitReason
    /// `reason` as a message for users.
    public var explanation: String
  }

  public var range: IPv4Prefix
  /// The subnet for requests that specify none.
  public var defaultSubnet: IPv4Prefix
  public var phase: Phase
  /// The election's progress; nil once a ring exists.
  public var consensus: Consensus?
  /// The ring entries in address order.
  public var entries: [Entry]
  /// The address totals per peer: this host first, then by name.
  public var shares: [PeerTotal]
  /// The number of addresses of the range allocated on this host.
  public var activeCount: Int
  /// The pending requests, oldest first.
  public var waiting: [PendingRequest]
  /// A message for each conflict, including the remedy.
  public var conflicts: [String]
  /// A message for each ring in which absent hosts own most of a subnet's free addresses.
  public var shortages: [String]
  /// The addresses that each ephemeral host has borrowed in all rings, by name.
  public var loans: [PeerTotal]
  /// The number of addresses that this host has lent of its share.
  public var lentCount: UInt64
}

extension AddressAllocator {
  public func report(at now: Duration) -> AllocatorStatus {
    AllocatorStatus(
      range: settings.range, defaultSubnet: settings.defaultSubnet, phase: phase,
      consensus: ring.isEmpty
        ? election.map { .init(knownCount: $0.votes.count, quorum: $0.quorum) } : nil,
      entries: ring.entries.indices.map { index in
        let entry = ring.entries[index]
        return .init(
          range: ring.range(at: index), peer: entry.peer, nickname: nickname(of: entry.peer),
          isReachable: entry.peer == name || isHere(entry.peer), version: entry.version)
      },
      shares: shares(at: now),
      activeCount: allocations.activeCount,
      waiting: requests.all.map { waiting($0, now) },
      conflicts: conflicts() + unguardedLoans(at: now),
      shortages: [strandedAddresses(at: now)].compactMap(\.self),
      loans: Dictionary(grouping: loans.table.running, by: \.borrower).sorted { $0.key < $1.key }
        .map { total($1.ranges, of: $0, at: now) },
      lentCount: loans.lent.intersecting(ring.ranges(of: name)).addressCount)
  }

  private var phase: AllocatorStatus.Phase {
    if hasLeft { return .left }
    if !ring.isEmpty { return .ready }
    guard isRingWanted || !requests.isEmpty || election?.votes.isEmpty == false else {
      return .idle
    }
    return election == nil ? .priming : .electing
  }

  /// Empty if unknown. Unlike the mesh, the allocator remembers the nicknames of absent peers.
  public func nickname(of peer: PeerName) -> String {
    peer == name ? nickname : peers[peer]?.nickname ?? ""
  }

  private func shares(at now: Duration) -> [AllocatorStatus.PeerTotal] {
    let owned: [AllocatorStatus.PeerTotal] = ring.owners
      .sorted { ($0 == name ? 0 : 1, $0.bits) < ($1 == name ? 0 : 1, $1.bits) }
      .map { total(ring.ranges(of: $0), of: $0, at: now) }
    return isBorrower && hasRing ? [total(usable, of: name, at: now)] + owned : owned
  }

  private func total(
    _ ranges: [AddressRange], of peer: PeerName, at now: Duration
  ) -> AllocatorStatus.PeerTotal {
    .init(
      peer: peer, nickname: nickname(of: peer), count: ranges.addressCount,
      isReachable: peer == name || isHere(peer),
      goneFor: peer == name ? nil : presence.missedSince(peer).map { now - $0 })
  }

  private func waiting(_ request: AddressRequest, _ now: Duration) -> AllocatorStatus.PendingRequest
  {
    let (wanted, isClaim) =
      switch request.wanted {
      case .any(let subnet): (subnet, false)
      case .one(let prefix): (prefix, true)
      }
    return .init(
      request: request.number, holder: request.holder, wanted: wanted, isClaim: isClaim,
      time: now - request.since, reason: request.reason, explanation: explain(request.reason))
  }

  private func list(_ peers: some Sequence<PeerName>) -> String {
    peers.map { title(of: $0) }.joined(separator: ", ")
  }

  /// Returns a user-facing explanation of why a request is waiting, with any remedy.
  public func explain(_ reason: AllocationWaitReason) -> String {
    switch reason {
    case .ring where isBorrower: "waiting for the permanent hosts to divide the range"
    case .ring(_, 0): "waiting for other hosts to divide the range; this host is an observer"
    case .ring(let known, let quorum):
      "waiting for IPAM quorum: \(known) of \(quorum) hosts are known"
    case .listening: "waiting for a peer to confirm this host's ranges after the restart"
    case .majority:
      """
      most hosts are unreachable and may have reclaimed this host's ranges; restore the connections
      """
    case .peer(let peer): "waiting for a response from \(title(of: peer))"
    case .takeover(let peer, let awaiting):
      "the addresses of \(title(of: peer)) can be used once \(list(awaiting)) "
        + "\(awaiting.count == 1 ? "agrees" : "agree"); if a host is permanently gone, "
        + "run 'weft remove' for it, or 'weft rmpeer' here"
    case .dispute(let peer):
      "\(title(of: peer)) claims the same addresses; waiting for it to agree"
    case .unreachable(let peers):
      "all free addresses are owned by unreachable hosts: \(list(peers)); if one is permanently "
        + "gone, run 'weft remove' or 'weft rmpeer' for it"
    case .borrowers: "waiting for returning hosts to claim their addresses"
    case .lent(let peers):
      "all other addresses are lent to \(peers.count) unreachable hosts, such as "
        + "\(list(peers.prefix(3))); wait for the end of their term, or run 'weft rmpeer' for them"
    case .space where !withheld.isEmpty:
      "all addresses that this host may use are taken; release some, or resize a limited host's "
        + "block with 'weft limit HOST --addresses COUNT' on a full member"
    case .space: "all addresses are in use; release some"
    case .stranger(let peer):
      "this host and \(title(of: peer)) divide the range differently; see 'weft status ipam'"
    }
  }

  private func conflicts() -> [String] {
    var conflicts: [String] = []
    for (peer, takeover) in takeovers.sorted(by: { $0.key < $1.key }) where !takeover.awaits.isEmpty
    {
      conflicts.append(explain(.takeover(from: peer, awaiting: takeover.awaits.sorted())))
    }
    for (peer, dispute) in ownershipConflicts.sorted(by: { $0.key < $1.key }) {
      let ranges = dispute.ranges.map(\.description).joined(separator: ", ")
      conflicts.append(
        "\(ranges): owned by \(title(of: name)) but also claimed by \(title(of: peer)); neither "
          + "allocates these addresses until they agree. If this persists, run 'weft reset' on "
          + "one of them")
    }
    for (address, peer) in duplicates.sorted(by: { $0.key < $1.key }) {
      let holder = allocations[address].map { " by \($0.holder)" } ?? ""
      conflicts.append(
        "\(IPv4Address(bits: address)) is in use here\(holder) and at \(title(of: peer)) too; "
          + "release it on one of the hosts")
    }
    for (peer, stranger) in incompatiblePeers.sorted(by: { $0.key < $1.key }) {
      conflicts.append(describe(stranger, peer))
    }
    return conflicts
  }

  private func describe(_ stranger: PeerWithIncompatibleRing, _ peer: PeerName) -> String {
    if stranger.allocationRange != allocationRange {
      return
        "\(title(of: peer)) allocates from \(stranger.allocationRange), this host from "
        + "\(allocationRange); set the same range on all hosts"
    }
    return
      "the range was divided among \(list(ring.seeds)) here, but among \(list(stranger.seeds)) "
      + "at \(title(of: peer)); run 'weft reset' on the hosts of the smaller cluster"
  }
}
