// SPDX-License-Identifier: Apache-2.0

import Inet

/// The pairs of hosts with one name that were met lately, for people to part them.
struct PeerNameConflicts: Sendable {
  /// A host as people find it.
  struct Host: Sendable, Hashable {
    /// What its people call it.
    var nickname: String
    /// Where it is; 0.0.0.0 if nobody says; nil: here.
    var address: UnderlayAddress?

    /// Names it.
    var description: String {
      guard let address else { return "this host, \(nickname.humanReadable)," }
      return nickname.humanReadable + (address.isAny ? "" : " at \(address)")
    }
  }

  /// Two hosts with one name.
  struct Pair: Sendable, Hashable {
    /// Their name.
    var name: PeerName
    /// Who is connected.
    var staying: Host
    /// Who is not let in as long as the other one is there.
    var refused: Host

    /// Whether a host that is connected now was one of them: it has another name, or is alone.
    func concerns(_ name: PeerName, at address: UnderlayAddress) -> Bool {
      self.name == name || staying.address == address || refused.address == address
    }

    /// What is wrong and what to do, in a sentence.
    var problem: String {
      "\(staying.description) and \(refused.description) have the same name in the mesh, \(name), "
        + "and only the first is accepted: change mesh.name on one of them (the default is "
        + "derived from the machine-id, which cloned machines share)"
    }
  }

  /// Pairs that are remembered at most.
  static let countMax = 16
  /// Whoever is refused comes again within ten minutes.
  static let memory = Duration.seconds(900)

  private var pairs: [(pair: Pair, seenAt: MeshInstant)] = []

  /// Remembers a pair; whether it is news.
  mutating func record(_ pair: Pair, now: MeshInstant) -> Bool {
    forget(before: now)
    let known = pairs.firstIndex { $0.pair == pair }
    if let known { pairs.remove(at: known) }
    if pairs.count == Self.countMax { pairs.removeFirst() }
    pairs.append((pair, now))
    return known == nil
  }

  /// Forgets pairs that are none any more.
  mutating func forget(where isOver: (Pair) -> Bool) {
    if !pairs.isEmpty { pairs.removeAll { isOver($0.pair) } }
  }

  /// What is wrong now, a sentence for each pair.
  func problems(now: MeshInstant) -> [String] {
    pairs.filter { $0.seenAt.duration(to: now) < Self.memory }.map(\.pair.problem)
  }

  private mutating func forget(before now: MeshInstant) {
    pairs.removeAll { $0.seenAt.duration(to: now) >= Self.memory }
  }
}
