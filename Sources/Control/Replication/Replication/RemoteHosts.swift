// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Inet
internal import Mesh
internal import Presence

/// How likely a host's replicas are to accept a new connection, best first.
package enum HostAvailability: Comparable {
  /// The host's daemon runs, and frames reach the host.
  case serving
  /// The host was serving when this host's daemon last ran, and has not reconnected yet.
  case resuming
  /// At most the host's kernel forwards. The host neither checks replicas nor admits connections.
  case unattended
  case absent

  /// Whether flows can stay with the host's replicas although new ones go elsewhere.
  package var isDraining: Bool { self == .resuming || self == .unattended }
}

/// Decides how far the record of each other host still counts.
struct RemoteHosts {
  /// How long policies keep matching the containers of a departed host.
  private static let memory: Duration = .seconds(600)
  /// The grace period after startup during which all hosts are assumed reachable.
  private static let trust: Duration = .seconds(10)
  /// How long a dead host can stay in the topology: `MeshTiming.silence`.
  private static let sessionTimeout: Duration = .seconds(60)

  private(set) var presence = PresenceTable()
  /// The lost hosts whose records are kept only for their services and imports.
  private(set) var expired: Set<PeerName> = []
  var distances: [PeerName: PeerDistance] = [:]
  /// Until when all hosts are assumed reachable after startup; nil once that time has passed.
  private var startupGraceEnd: MeshInstant?
  private var paths: [PeerName: PeerPath]
  /// Whether each stored host was serving when the previous daemon ended, until more is known.
  private var wasServing: [PeerName: Bool]
  /// The UIDs of the daemons that were down when the previous daemon ended, and may still be.
  private var suspects: [PeerName: UInt64]
  private let suspicionEnd: MeshInstant

  /// `handedOver` are the peers of the daemon that this one replaces in an upgrade.
  init(stored: ReplicatedRecords, handedOver: [PeerName], at now: MeshInstant) {
    wasServing = Dictionary(stored.hostRecords.keys.map { ($0, !stored.downHosts.contains($0)) }) {
      $1
    }
    suspects = stored.hostRecords.filter { stored.downHosts.contains($0.key) }
      .compactMapValues(\.differenceReader)
    suspicionEnd = now.advanced(by: Self.sessionTimeout)
    paths = Dictionary(handedOver.map { ($0, .upgrading) }) { $1 }
    startupGraceEnd = now.advanced(by: Self.trust)
  }

  /// Returns whether a peer has gained a route.
  mutating func setPaths(_ new: [PeerName: PeerPath]) -> Bool {
    let routed = new.filter { $1.hasRoute && paths[$0]?.hasRoute != true }.keys
    for peer in routed { wasServing[peer] = nil }
    suspects = suspects.filter { new[$0.key] != .routed }
    paths = new
    return !routed.isEmpty
  }

  /// Stops treating a host as down once its daemon has restarted or `sessionTimeout` has passed.
  /// Returns whether that applied to any host.
  mutating func clearSuspects(uids: [PeerName: UInt64], at now: MeshInstant) -> Bool {
    let count: Int = suspects.count
    suspects = suspects.filter { now < suspicionEnd && uids[$0] ?? $1 == $1 }
    return suspects.count < count
  }

  private func availability(of peer: PeerName) -> HostAvailability {
    switch (paths[peer], wasServing[peer]) {
    case (.silent?, _): .unattended
    case (.upgrading?, false?): .unattended
    case (.relayed?, _): suspects[peer] == nil ? .serving : .unattended
    case (.routed?, _), (.upgrading?, _): .serving
    case (_, true?): .resuming
    case (.retained?, _): .unattended
    case (nil, _): .absent
    }
  }

  mutating func apply(_ change: PresenceChange) {
    presence = change.table
    expired = expired.filter { !change.table.isPresent($0) }
    for peer in change.forgotten { (wasServing[peer], suspects[peer]) = (nil, nil) }
  }

  /// Returns true, once, when the startup grace period ends.
  mutating func endStartupGrace(at now: MeshInstant) -> Bool {
    guard startupGraceEnd.map({ $0 <= now }) == true else { return false }
    (startupGraceEnd, wasServing) = (nil, [:])
    return true
  }

  /// Updates `expired`, and returns those of `hosts` whose records must go.
  mutating func expire(
    _ hosts: Set<PeerName>, with records: ReplicatedRecords, at now: MeshInstant
  ) -> Set<PeerName> {
    let lost: Set<PeerName> = hosts.filter {
      !presence.isPresent($0)
        && (presence.isGone($0) || presence.age(of: $0, at: now.time) >= Self.memory)
    }
    let importers = Set<PeerName>(records.ephemeralImports.map(\.writer))
    expired = lost.filter {
      presence.holdsAddresses($0) == true
        && (importers.contains($0) || records.hostRecords[$0]?.labels?.services.isEmpty == false)
    }
    return lost.subtracting(expired)
  }

  /// Present hosts come first, since a departed host's addresses may have been reassigned.
  func entries(of records: [PeerName: HostRecord]) -> [ClusterView.HostEntry] {
    let sorted = records.sorted { $0.key < $1.key }
    return [true, false].flatMap { isPresent in
      sorted.filter { presence.isPresent($0.key) == isPresent }.map { peer, record in
        ClusterView.HostEntry(
          hostRecord: expired.contains(peer) ? record.withOnlyServices : record, isLocal: false,
          isReachable: isPresent || startupGraceEnd != nil, peer: peer,
          availability: availability(of: peer), distance: distances[peer] ?? .unknown)
      }
    }
  }
}
