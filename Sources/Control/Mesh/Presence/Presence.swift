// SPDX-License-Identifier: Apache-2.0

public import Inet

// Which hosts are there, and for how long the others have been away. A daemon has one
// `PresenceTable`, to which the dispatcher applies each `PresenceInput`. Components receive the
// resulting `PresenceChange`, keep its table, and compare the ages with their own thresholds.

/// A fact about other hosts.
public enum PresenceInput: Sendable {
  /// Peers joined the mesh topology. Only their names may be known so far.
  case found([PeerName])
  /// The peers' daemons are down, but their containers remain reachable.
  case restarting([PeerName])
  /// Peers left the mesh topology.
  case forgotten([PeerName])
  /// Replaces the peers that frames reach, and `PresenceTable.silent`.
  case paths(reached: Set<PeerName>, silent: Set<PeerName>)
  /// Replaces `PresenceTable.limited`.
  case limited([PeerName: UInt64])
  /// Replaces `PresenceTable.removed`.
  case removed(Set<PeerName>)
  /// These hosts are gone for good. For a connected host, this applies if it leaves shortly.
  case retired([PeerName])
  /// Replaces `PresenceTable.ephemeral`.
  case ephemeral(Set<PeerName>)
  /// Replaces `PresenceTable.rangeOwners`.
  case rangeOwners(Set<PeerName>)
  /// Replaces `PresenceTable.borrowers`.
  case borrowers(Set<PeerName>)
  /// Replaces the hosts that a source names. Their absence is timed even if they were never seen.
  case expected(Set<PeerName>, by: Source)
  /// Drops the entries that are no longer needed.
  case minute

  public enum Source: Hashable, Sendable { case roster, addresses, networks, records }
}

/// The table after an input, and what the input has changed.
public struct PresenceChange: Sendable {
  public let table: PresenceTable
  public let previous: PresenceTable
  /// The peers that have connected.
  public let found: [PeerName]
  /// The peers that were connected, and are now restarting or absent.
  public let lost: [PeerName]
  /// The peers that were connected or restarting, and are now absent.
  public let forgotten: [PeerName]
  /// The hosts of which nothing may be kept any more. None of them is connected or restarting.
  public let retired: [PeerName]

  /// Whether a property of the table has changed.
  public func affects<Value: Equatable>(_ property: (PresenceTable) -> Value) -> Bool {
    property(table) != property(previous)
  }
}
