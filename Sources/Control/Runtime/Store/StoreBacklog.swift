// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// Unwritten changes, coalesced to the latest one per row. Upserts are never dropped, as they are
/// bounded by the state already in memory.
public struct StoreBacklog: Sendable {
  /// The row that a change affects. Changes to different rows commute.
  private enum Row: Hashable {
    /// A row of the IPAM ring, by key.
    case ring(String)
    case address(IPv4Address)
    /// The list of peers to dial.
    case targets
    case name(StoredDNSRecord)
    /// A DNS balancing rule, by hostname and weighted address.
    case rule(String, IPv4Address?)
    case record(RecordKey)
  }

  /// The limit on pending deletions, which could otherwise grow while the disk is full.
  static let removalCountMax: Int = 100_000

  private var rows: [Row: StoreChange] = [:]
  private var removalCount: Int = 0
  /// The number of deletions dropped at the limit. Their rows may remain in the store.
  public private(set) var lostCount: Int = 0

  public init() {}

  public var isEmpty: Bool { rows.isEmpty }

  /// The pending changes, unordered.
  public var changes: [StoreChange] { Array(rows.values) }

  /// Adds changes, replacing earlier ones to the same rows.
  public mutating func add(_ changes: [StoreChange]) {
    for change in changes {
      let (row, isRemoval) = Self.effect(of: change)
      if let earlier = rows.removeValue(forKey: row), Self.effect(of: earlier).isRemoval {
        removalCount -= 1
      }
      guard !isRemoval || removalCount < Self.removalCountMax else {
        lostCount += 1
        continue
      }
      rows[row] = change
      if isRemoval { removalCount += 1 }
    }
  }

  /// Clears the backlog after a successful write.
  public mutating func removeAll() { (rows, removalCount) = ([:], 0) }

  /// Whether a change is pending for any record with a matching key.
  public func hasRecord(where isMeant: (RecordKey) -> Bool) -> Bool {
    rows.keys.contains { if case .record(let key) = $0 { isMeant(key) } else { false } }
  }

  private static func effect(of change: StoreChange) -> (row: Row, isRemoval: Bool) {
    switch change {
    case .ring(let key, let bytes): (.ring(key), bytes == nil)
    case .held(let prefix, _): (.address(prefix.address), false)
    case .released(let address): (.address(address), true)
    case .targets: (.targets, false)
    case .named(let name): (.name(name), false)
    case .unnamed(let name): (.name(name), true)
    case .rule(let rule): (.rule(rule.hostname, rule.address), false)
    case .record(let key, let json): (.record(key), json == nil)
    }
  }
}
