// SPDX-License-Identifier: Apache-2.0

public import Inet

/// One thing to be written down.
///
/// Changes that follow each other belong into one transaction.
public enum AddressChange: Hashable, Sendable, Codable {
  /// A row of what is known about the ring.
  case ring(RingChange)
  /// Somebody got an address.
  case held(IPv4Prefix, holder: String)
  /// An address is nobody's any more.
  case released(IPv4Address)
}

/// A row that replaces the one with the same key.
public struct RingChange: Hashable, Sendable, Codable {
  /// At most 40 bytes of ASCII.
  public var key: String
  /// What the key stands for from now on; nil: the row is deleted.
  public var row: RingRow?

  init(_ key: String, _ row: RingRow?) {
    self.key = key
    self.row = row
  }
}

/// What is kept about the ring, a piece for each row.
public enum RingRow: Hashable, Sendable, Codable {
  /// Whose ring it is, what it divides, and among whom it was divided first.
  case ring(owner: PeerName, allocationRange: AddressRange, seeds: [PeerName])
  /// A token.
  case entry(RingEntry)
  /// Our vote, while there is no ring.
  case vote(PaxosNodeID, PaxosVote)
  /// A peer that was taken over.
  case takeover(PeerName, RangeTakeover)
  /// A peer that takes part, with its nickname.
  case peer(PeerName, nickname: String)
}

/// All that was written down; the allocator starts from it.
public struct SavedAddresses: Sendable, Equatable, Codable {
  /// What is known about the ring, by key.
  public var rows: [String: RingRow] = [:]
  /// Who has which address.
  public var held: [IPv4Address: AllocatedAddress] = [:]

  /// Nothing, as on a new host.
  public init() {}

  /// Does what a store does with a change.
  public mutating func apply(_ change: AddressChange) {
    switch change {
    case .ring(let change): rows[change.key] = change.row
    case .held(let prefix, let holder):
      held[prefix.address] = AllocatedAddress(prefix, holder: holder)
    case .released(let address): held[address] = nil
    }
  }

  /// The range that the saved ring divides; nil without one.
  ///
  /// Another range in the settings means that the saved ring is given up.
  public var allocationRange: AddressRange? {
    guard case .ring(_, let allocationRange, _) = rows[RingChange.ringKey] else { return nil }
    return allocationRange
  }
}

extension RingChange {
  static let ringKey = "ring"
  static let voteKey = "vote"

  static func entry(_ entry: RingEntry) -> RingChange {
    RingChange(key(ofEntry: entry.token), .entry(entry))
  }

  static func key(ofEntry token: UInt32) -> String { "entry \(IPv4Address(bits: token))" }

  static func takeover(_ peer: PeerName, _ takeover: RangeTakeover?) -> RingChange {
    RingChange("takeover \(peer)", takeover.map { .takeover(peer, $0) })
  }

  static func peer(_ peer: PeerName, nickname: String?) -> RingChange {
    RingChange("peer \(peer)", nickname.map { .peer(peer, nickname: $0) })
  }
}
