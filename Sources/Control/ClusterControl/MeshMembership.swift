// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Mesh

/// Which hosts are in the mesh, and for how long the others are remembered.
struct MeshMembership {
  /// How long the containers of a host that has left keep what policies give them.
  private static let memory: Duration = .seconds(600)
  /// How long a start takes all hosts to be where they were.
  private static let trust: Duration = .seconds(10)

  private(set) var present: Set<PeerName> = []
  private var missed: [PeerName: MeshInstant] = [:]
  private var trustEnd: MeshInstant?

  init(at now: MeshInstant) { trustEnd = now.advanced(by: Self.trust) }

  /// Hosts have come or left.
  mutating func record(_ peers: [PeerName], arePresent: Bool) {
    if arePresent { present.formUnion(peers) } else { present.subtract(peers) }
    for peer in peers { missed[peer] = nil }
  }

  /// Whether frames can be expected to reach a host.
  func isReachable(_ peer: PeerName) -> Bool { trustEnd != nil || present.contains(peer) }

  /// Returns whether the trust of the start has ended just now.
  mutating func endTrust(at now: MeshInstant) -> Bool {
    guard trustEnd.map({ $0 <= now }) == true else { return false }
    trustEnd = nil
    return true
  }

  /// Those of some hosts that have been missed for too long.
  mutating func lost(of peers: [PeerName], at now: MeshInstant) -> [PeerName] {
    let absent = peers.filter { !present.contains($0) }
    missed = Dictionary(uniqueKeysWithValues: absent.map { ($0, missed[$0] ?? now) })
    return missed.filter { $0.value.advanced(by: Self.memory) <= now }.map(\.key)
  }
}

/// Lets something happen at once, and all that is wanted in the pause after it together.
struct Throttle {
  private var next = MeshInstant(nanoseconds: 0)
  /// Whether it has yet to happen.
  var isWanted: Bool = false

  /// When it is to happen.
  var deadline: MeshInstant? { isWanted ? next : nil }

  /// Whether it is to happen now.
  mutating func take(at now: MeshInstant, pause: Duration) -> Bool {
    guard isWanted, next <= now else { return false }
    (isWanted, next) = (false, now.advanced(by: pause))
    return true
  }
}
