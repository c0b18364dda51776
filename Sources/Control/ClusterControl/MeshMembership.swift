// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Mesh

/// Tracks which hosts are in the mesh and when departed hosts expire.
struct MeshMembership {
  /// How long policies keep matching the containers of a departed host.
  private static let memory: Duration = .seconds(600)
  /// The grace period after startup during which all hosts are assumed reachable.
  private static let trust: Duration = .seconds(10)

  private(set) var present: Set<PeerName> = []
  private var missed: [PeerName: MeshInstant] = [:]
  private var startupGraceEnd: MeshInstant?

  init(at now: MeshInstant) { startupGraceEnd = now.advanced(by: Self.trust) }

  mutating func record(_ peers: [PeerName], arePresent: Bool) {
    if arePresent { present.formUnion(peers) } else { present.subtract(peers) }
    for peer in peers { missed[peer] = nil }
  }

  /// Whether frames can be expected to reach a host.
  func isReachable(_ peer: PeerName) -> Bool { startupGraceEnd != nil || present.contains(peer) }

  /// Returns true, once, when the startup grace period ends.
  mutating func endStartupGrace(at now: MeshInstant) -> Bool {
    guard startupGraceEnd.map({ $0 <= now }) == true else { return false }
    startupGraceEnd = nil
    return true
  }

  /// Returns the peers that have been absent for longer than the retention time.
  mutating func lost(of peers: [PeerName], at now: MeshInstant) -> [PeerName] {
    let absent = peers.filter { !present.contains($0) }
    missed = Dictionary(uniqueKeysWithValues: absent.map { ($0, missed[$0] ?? now) })
    return missed.filter { $0.value.advanced(by: Self.memory) <= now }.map(\.key)
  }
}

/// A leading-edge rate limiter: runs the first request at once and coalesces later ones.
struct Throttle {
  private var next = MeshInstant(nanoseconds: 0)
  var isWanted: Bool = false

  var deadline: MeshInstant? { isWanted ? next : nil }

  /// Returns true, and starts the next interval, if a pending request may run now.
  mutating func take(at now: MeshInstant, pause: Duration) -> Bool {
    guard isWanted, next <= now else { return false }
    (isWanted, next) = (false, now.advanced(by: pause))
    return true
  }
}
