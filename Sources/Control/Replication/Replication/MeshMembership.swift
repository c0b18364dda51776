// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Inet
internal import Mesh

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

/// Tracks which hosts are in the mesh and when departed hosts expire.
struct MeshMembership {
  /// How long policies keep matching the containers of a departed host.
  private static let memory: Duration = .seconds(600)
  /// The grace period after startup during which all hosts are assumed reachable.
  private static let trust: Duration = .seconds(10)
  /// How long a dead host can stay in the topology: `MeshTiming.silence`.
  private static let sessionTimeout: Duration = .seconds(60)

  /// The peers currently in the mesh topology.
  private(set) var present: Set<PeerName> = []
  /// The hosts that were removed from the cluster, whose containers no policy matches any more.
  var removed: Set<PeerName> = []
  var rangeOwners: Set<PeerName> = []
  /// The lost hosts whose records are kept only for their services.
  var expired: Set<PeerName> = []
  var distances: [PeerName: PeerDistance] = [:]
  /// When each host was first found absent from the mesh.
  private var missed: [PeerName: MeshInstant] = [:]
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

  var silentPeers: Set<PeerName> { Set(paths.filter { $1 == .silent }.keys) }

  func availability(of peer: PeerName) -> HostAvailability {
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

  mutating func record(_ peers: [PeerName], arePresent: Bool) {
    if arePresent { present.formUnion(peers) } else { present.subtract(peers) }
    expired.subtract(peers)
    for peer in peers { missed[peer] = nil }
    for peer in peers where !arePresent { (wasServing[peer], suspects[peer]) = (nil, nil) }
  }

  /// Whether a host counts as a member of the mesh.
  func isReachable(_ peer: PeerName) -> Bool { startupGraceEnd != nil || present.contains(peer) }

  /// Returns true, once, when the startup grace period ends.
  mutating func endStartupGrace(at now: MeshInstant) -> Bool {
    guard startupGraceEnd.map({ $0 <= now }) == true else { return false }
    (startupGraceEnd, wasServing) = (nil, [:])
    return true
  }

  /// Returns the peers that have been absent for longer than the retention time.
  mutating func lost(of peers: [PeerName], at now: MeshInstant) -> [PeerName] {
    let absent = peers.filter { !present.contains($0) }
    missed = Dictionary(uniqueKeysWithValues: absent.map { ($0, missed[$0] ?? now) })
    return missed.filter { $1.advanced(by: Self.memory) <= now || removed.contains($0) }.map(\.key)
  }
}

/// A leading-edge rate limiter: runs the first request at once and coalesces later ones.
struct Throttle {
  private var nextAllowedTime = MeshInstant(nanoseconds: 0)
  /// Whether the throttled action is waiting to run.
  var isWanted: Bool = false

  var deadline: MeshInstant? { isWanted ? nextAllowedTime : nil }

  /// Returns true, and starts the next interval, if a pending request may run now.
  mutating func take(at now: MeshInstant, pause: Duration) -> Bool {
    guard isWanted, nextAllowedTime <= now else { return false }
    (isWanted, nextAllowedTime) = (false, now.advanced(by: pause))
    return true
  }
}
