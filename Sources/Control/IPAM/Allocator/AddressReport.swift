// SPDX-License-Identifier: Apache-2.0

public import Inet

/// What people see of the allocator.
public struct AddressReport: Sendable, Equatable {
  /// How far the range is divided.
  public enum Phase: String, Sendable, Codable {
    /// Nobody has needed an address yet.
    case idle
    /// Peers are about to agree.
    case electing
    /// An observer has asked others to agree.
    case priming
    /// There is a ring.
    case ready
    /// This host has handed everything over.
    case left
  }

  /// What an election knows.
  public struct Consensus: Sendable, Equatable {
    /// Runs of peers whose votes are known.
    public var knownCount: Int
    /// How many decide.
    public var quorum: Int
  }

  /// A part of the range.
  public struct Entry: Sendable, Equatable {
    /// The addresses.
    public var range: AddressRange
    /// The owner.
    public var peer: PeerName
    /// What people call the owner; empty if nobody said.
    public var nickname: String
    /// Whether the owner is there, or is this host.
    public var isReachable: Bool
    /// How often the entry has changed.
    public var version: UInt32
  }

  /// What one peer owns in all.
  public struct PeerTotal: Sendable, Equatable {
    /// The owner.
    public var peer: PeerName
    /// What people call the owner; empty if nobody said.
    public var nickname: String
    /// How many addresses are its own.
    public var count: UInt64
    /// Whether the owner is there, or is this host.
    public var isReachable: Bool
    /// For how long it has been gone, as far as this host knows.
    public var goneFor: Duration?
  }

  /// Somebody who waits for an address.
  public struct PendingRequest: Sendable, Equatable {
    /// The request's number.
    public var request: UInt64
    /// Who wants the address.
    public var holder: String
    /// The claimed address, or the subnet of which any address will do.
    public var wanted: IPv4Prefix
    /// Whether it is a claim.
    public var isClaim: Bool
    /// For how long it has waited.
    public var time: Duration
    /// What for.
    public var reason: WaitReason
    /// The same as a sentence.
    public var explanation: String
  }

  /// The range.
  public var range: IPv4Prefix
  /// The subnet of those who ask for none.
  public var defaultSubnet: IPv4Prefix
  /// How far the range is divided.
  public var phase: Phase
  /// Only while peers are about to agree.
  public var consensus: Consensus?
  /// The ring in the order of addresses.
  public var entries: [Entry]
  /// Who owns how much; this host first, then by name.
  public var shares: [PeerTotal]
  /// How many addresses of the range are held on this host.
  public var activeCount: Int
  /// Those who wait, the longest first.
  public var waiting: [PendingRequest]
  /// What is wrong, and what to do about it, a sentence each.
  public var conflicts: [String]
}

extension AddressAllocator {
  /// A picture of everything.
  public func report(at now: Duration) -> AddressReport {
    AddressReport(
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
      conflicts: conflicts())
  }

  private var phase: AddressReport.Phase {
    if hasLeft { return .left }
    if !ring.isEmpty { return .ready }
    guard isRingWanted || !requests.isEmpty || election?.votes.isEmpty == false else {
      return .idle
    }
    return election == nil ? .priming : .electing
  }

  private func nickname(of peer: PeerName) -> String {
    peer == name ? nickname : peers[peer]?.nickname ?? ""
  }

  private func shares(at now: Duration) -> [AddressReport.PeerTotal] {
    ring.owners.sorted { ($0 == name ? 0 : 1, $0.bits) < ($1 == name ? 0 : 1, $1.bits) }.map {
      .init(
        peer: $0, nickname: nickname(of: $0), count: ring.ranges(of: $0).addressCount,
        isReachable: $0 == name || isHere($0), goneFor: peers[$0]?.goneSince.map { now - $0 })
    }
  }

  private func waiting(_ request: AddressRequest, _ now: Duration) -> AddressReport.PendingRequest {
    let (wanted, isClaim) =
      switch request.wish {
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

  /// A sentence about what somebody waits for, with what to do if anything can be done.
  public func explain(_ reason: WaitReason) -> String {
    switch reason {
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
      "the addresses taken over from \(title(of: peer)) can be used once \(list(awaiting)) agree; "
        + "if one of them is permanently gone, run 'weft rmpeer' for it here"
    case .dispute(let peer):
      "\(title(of: peer)) claims the same addresses; waiting for it to agree"
    case .unreachable(let peers):
      "all free addresses are owned by unreachable hosts: \(list(peers)); if one is permanently "
        + "gone, run 'weft rmpeer' for it"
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
    for (peer, dispute) in disputes.sorted(by: { $0.key < $1.key }) {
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

  private func describe(_ stranger: IncompatiblePeer, _ peer: PeerName) -> String {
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
