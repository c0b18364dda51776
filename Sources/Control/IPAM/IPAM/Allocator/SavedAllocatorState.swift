// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A change to the allocator's persistent state. Consecutive changes form one transaction.
public enum AllocatorStateChange: Hashable, Sendable {
  case ring(PersistedRingChange)
  /// An address was allocated to a container or other owner.
  case held(IPv4Prefix, holder: Owner)
  case released(IPv4Address)
}

/// An upsert or deletion of one row of the persisted ring state.
public struct PersistedRingChange: Hashable, Sendable, Codable {
  /// The row's key, such as `ring` or `entry 10.32.0.0`: at most 40 bytes of ASCII.
  public var key: String
  /// The new value, or nil to delete the row.
  public var row: PersistedRingRow?

  init(_ key: String, _ row: PersistedRingRow?) {
    self.key = key
    self.row = row
  }
}

/// One row of the persisted ring state. The case names and labels are stored as JSON keys.
public enum PersistedRingRow: Hashable, Sendable, Codable {
  /// The ring's metadata: the local peer name, the allocation range and the initial peers.
  case ring(owner: PeerName, allocationRange: AddressRange, seeds: [PeerName])
  case entry(RingEntry)
  /// This host's Paxos vote, kept until a ring exists.
  case vote(PaxosNodeID, PaxosVote)
  /// A removed peer and the ranges reclaimed from it.
  case takeover(PeerName, RangeTakeover)
  case peer(PeerName, nickname: String)

  private enum RingCodingKeys: String, CodingKey {
    case owner, seeds
    case allocationRange = "universe"
  }
}

/// The allocator's persistent state.
public struct SavedAllocatorState: Sendable, Equatable {
  /// The ring state, keyed by `PersistedRingChange.key`.
  public var rows: [String: PersistedRingRow] = [:]
  public var held: [IPv4Address: AllocatedAddress] = [:]

  public init() {}

  /// Applies a change in memory, as the store does on disk.
  public mutating func apply(_ change: AllocatorStateChange) {
    switch change {
    case .ring(let change): rows[change.key] = change.row
    case .held(let prefix, let holder):
      held[prefix.address] = AllocatedAddress(prefix, holder: holder)
    case .released(let address): held[address] = nil
    }
  }

  /// The allocation range of the saved ring, if any. The ring is discarded if the configured range
  /// differs.
  public var allocationRange: AddressRange? {
    guard case .ring(_, let allocationRange, _) = rows[PersistedRingChange.ringKey] else {
      return nil
    }
    return allocationRange
  }

  /// The peer name under which the ring was saved, if any.
  public var ringOwner: PeerName? {
    if case .ring(let owner, _, _) = rows[PersistedRingChange.ringKey] { owner } else { nil }
  }
}

extension PersistedRingChange {
  static let ringKey = "ring"
  static let voteKey = "vote"

  static func entry(_ entry: RingEntry) -> PersistedRingChange {
    PersistedRingChange(key(ofEntry: entry.token), .entry(entry))
  }

  static func key(ofEntry token: UInt32) -> String { "entry \(IPv4Address(bits: token))" }

  static func takeover(_ peer: PeerName, _ takeover: RangeTakeover?) -> PersistedRingChange {
    PersistedRingChange("takeover \(peer)", takeover.map { .takeover(peer, $0) })
  }

  static func peer(_ peer: PeerName, nickname: String?) -> PersistedRingChange {
    PersistedRingChange("peer \(peer)", nickname.map { .peer(peer, nickname: $0) })
  }
}
