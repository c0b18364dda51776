// SPDX-License-Identifier: Apache-2.0

import Inet

/// Recently detected duplicate peer names, kept for status warnings.
struct PeerNameConflicts: Sendable {
  struct Host: Sendable, Hashable {
    var nickname: String
    /// The host's underlay address; nil for this host, 0.0.0.0 if unknown.
    var address: UnderlayAddress?

    var description: String {
      guard let address else { return "this host, \(nickname.humanReadable)," }
      return nickname.humanReadable + (address.isAny ? "" : " at \(address)")
    }
  }

  /// Two hosts with the same peer name.
  struct Pair: Sendable, Hashable {
    var name: PeerName
    /// The host that stays connected.
    var survivor: Host
    /// The host that is rejected as a duplicate.
    var refused: Host

    /// Whether a newly connected peer is one of the two hosts, which means that the conflict is
    /// resolved.
    func concerns(_ name: PeerName, at address: UnderlayAddress) -> Bool {
      self.name == name || survivor.address == address || refused.address == address
    }

    func problem(remedy: String) -> String {
      "\(survivor.description) and \(refused.description) have the same name in the mesh, \(name), "
        + "and only the first is accepted: \(remedy)"
    }
  }

  static let countMax = 16
  /// The retention of a conflict. A rejected host redials within ten minutes.
  static let memory = Duration.seconds(900)

  private var pairs: [(pair: Pair, seenAt: MeshInstant)] = []

  /// Records a conflict and returns whether it is new.
  mutating func record(_ pair: Pair, now: MeshInstant) -> Bool {
    pairs.removeAll { $0.seenAt.duration(to: now) >= Self.memory }
    let known = pairs.firstIndex { $0.pair == pair }
    if let known { pairs.remove(at: known) }
    if pairs.count == Self.countMax { pairs.removeFirst() }
    pairs.append((pair, now))
    return known == nil
  }

  func contains(_ name: PeerName, now: MeshInstant) -> Bool {
    current(now: now).contains { $0.name == name }
  }

  mutating func forget(where isOver: (Pair) -> Bool) {
    if !pairs.isEmpty { pairs.removeAll { isOver($0.pair) } }
  }

  func current(now: MeshInstant) -> [Pair] {
    pairs.filter { $0.seenAt.duration(to: now) < Self.memory }.map(\.pair)
  }
}
