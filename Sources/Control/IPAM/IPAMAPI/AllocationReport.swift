// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The IPAM status: how the allocation range is divided among peers, and the pending requests.
package struct AllocationReport: Codable, Sendable, Equatable, ProblemReporting {
  /// The state of the address allocator.
  package enum Phase: String, Codable, Sendable {
    /// No address has been requested yet.
    case idle
    /// Consensus on the initial division of the range is in progress.
    case electing
    /// This non-voting peer has asked the others to start the consensus.
    case priming
    /// The range is divided and addresses can be allocated.
    case ready
    /// This peer has transferred its ranges to another.
    case left
    /// Allocation is disabled; `problems` has the reason.
    case off
  }

  /// The progress of the initial IPAM consensus.
  package struct Consensus: Codable, Sendable, Equatable {
    /// The number of known participants.
    package var known: Int
    /// The number of peers that must agree.
    package var quorum: Int

    package init(known: Int, quorum: Int) {
      self.known = known
      self.quorum = quorum
    }
  }

  /// A contiguous block of addresses owned by one peer.
  package struct OwnedRange: Codable, Sendable, Equatable {
    package var first: IPv4Address
    /// The number of addresses in the block.
    package var size: UInt64
    package var owner: PeerReference
    package var isReachable: Bool
    /// Incremented on each change to this ring entry.
    package var version: UInt32

    package init(
      first: IPv4Address, size: UInt64, owner: PeerReference, isReachable: Bool, version: UInt32
    ) {
      self.first = first
      self.size = size
      self.owner = owner
      self.isReachable = isReachable
      self.version = version
    }

    private enum CodingKeys: String, CodingKey {
      case first, size, owner, version
      case isReachable = "reachable"
    }
  }

  /// The total address space owned by one peer.
  package struct PeerTotal: Codable, Sendable, Equatable {
    package var owner: PeerReference
    /// The number of addresses that the peer owns.
    package var count: UInt64
    package var isReachable: Bool
    /// How long the peer has been unreachable from this host; nil if it is reachable.
    package var goneSeconds: UInt64?

    package init(owner: PeerReference, count: UInt64, isReachable: Bool, goneSeconds: UInt64?) {
      self.owner = owner
      self.count = count
      self.isReachable = isReachable
      self.goneSeconds = goneSeconds
    }

    private enum CodingKeys: String, CodingKey {
      case owner, count
      case isReachable = "reachable"
      case goneSeconds = "gone_seconds"
    }
  }

  /// An allocation or claim that has not completed.
  package struct PendingRequest: Codable, Sendable, Equatable {
    /// The ID of the requesting owner.
    package var holder: String
    /// The claimed address, or the subnet to allocate from.
    package var wanted: IPv4Prefix
    /// Whether a specific address is requested.
    package var isClaim: Bool
    /// How long the request has been pending.
    package var seconds: UInt64
    /// Why the request is blocked.
    package var reason: String

    package init(
      holder: String, wanted: IPv4Prefix, isClaim: Bool, seconds: UInt64, reason: String
    ) {
      self.holder = holder
      self.wanted = wanted
      self.isClaim = isClaim
      self.seconds = seconds
      self.reason = reason
    }

    private enum CodingKeys: String, CodingKey {
      case holder, wanted, seconds, reason
      case isClaim = "claim"
    }
  }

  package var phase: Phase
  /// The cluster-wide allocation range.
  package var range: IPv4Prefix
  /// The subnet for requests that specify none.
  package var defaultSubnet: IPv4Prefix
  /// The prefix of container IPv6 addresses; nil if IPv6 is disabled.
  package var ipv6Prefix: ContainerIPv6Prefix?
  /// The progress of the initial consensus; nil unless that is in progress.
  package var consensus: Consensus?
  /// The ring entries in address order; empty before the initial consensus.
  package var parts: [OwnedRange]
  /// The address space per peer, local peer first.
  package var shares: [PeerTotal]
  /// What each ephemeral host has borrowed, also outside the range; nil without any loan.
  package var loans: [PeerTotal]?
  /// The number of addresses that this host has lent of its share; nil without any loan.
  package var lentCount: UInt64?
  /// The number of addresses allocated from the range on this host.
  package var activeCount: Int
  /// The allocations and claims that have not completed, oldest first.
  package var waiting: [PendingRequest]
  /// Why a new container would have to wait for its address; nil if it would not.
  package var obstacle: String?
  /// True if the obstacle is that no reachable host has a free address; otherwise nil.
  package var isFull: Bool?
  /// Current errors with suggested fixes.
  package var problems: [String]
  package var problemDetails: [Problem]?

  package init(
    phase: Phase, range: IPv4Prefix, defaultSubnet: IPv4Prefix, consensus: Consensus? = nil,
    parts: [OwnedRange] = [], shares: [PeerTotal] = [], activeCount: Int = 0,
    waiting: [PendingRequest] = [],
    problems: [String] = []
  ) {
    self.phase = phase
    self.range = range
    self.defaultSubnet = defaultSubnet
    self.consensus = consensus
    self.parts = parts
    self.shares = shares
    self.activeCount = activeCount
    self.waiting = waiting
    self.problems = problems
  }

  private enum CodingKeys: String, CodingKey {
    case phase, range, consensus, parts, shares, loans, waiting, obstacle, problems
    case isFull = "full"
    case lentCount = "lent"
    case defaultSubnet = "default_subnet"
    case problemDetails = "problem_details"
    case ipv6Prefix = "ipv6_prefix"
    case activeCount = "active"
  }
}

/// The result of taking over a removed peer's address ranges.
package struct RangeTakeoverReport: Codable, Sendable, Equatable {
  package var peer: PeerReference
  /// The number of addresses taken over.
  package var count: UInt64

  package init(peer: PeerReference, count: UInt64) {
    self.peer = peer
    self.count = count
  }
}

/// The result of transferring this host's address ranges to another peer.
package struct LeaveReport: Codable, Sendable, Equatable {
  /// The peer that received the ranges; nil if there is no other peer.
  package var heir: PeerReference?

  package init(heir: PeerReference?) {
    self.heir = heir
  }
}

extension AllocationReport {
  /// The number of addresses in the allocation range.
  package var rangeCount: UInt64 { 1 << UInt64(32 - range.length) }

  /// The number of addresses this host can allocate without requesting space from peers.
  package var freeCount: UInt64 {
    let own = shares.first?.count ?? 0
    return own - min(own, UInt64(clamping: activeCount) &+ (lentCount ?? 0))
  }

  /// The number of addresses owned by unreachable peers.
  package var unreachableCount: UInt64 {
    shares.filter { !$0.isReachable }.reduce(0) { $0 &+ $1.count }
  }
}
