// SPDX-License-Identifier: Apache-2.0

import Inet
import Membership
import Presence

enum RetirementCause: String {
  /// The host was unreachable for its term, and may still run behind a partition.
  case absent
  /// It has announced its end and left the mesh.
  case departed
  /// A new key has its peer name.
  case replaced
  /// A permanent member has retired it, and its ticket has ended.
  case barred
}

/// Decides when this host forgets an ephemeral host, and whose records it passes on until then.
///
/// Each host decides alone, and no tombstone is needed: only the records of hosts that are present
/// are passed on, so gossip cannot keep a dead host alive.
struct RetirementSchedule {
  /// How soon after its farewell a host must leave the mesh.
  private static let farewellTimeout: Duration = .seconds(30)

  private struct Entry {
    /// When the roster got the host, or `served` was set. Earlier absence of its name is ignored.
    var start: Duration
    /// The part of the term that had run when this host last lost a permanent member.
    var served: Duration = .zero
    var farewell: Duration?
  }

  /// The other ephemeral hosts that have a certificate.
  private var entries: [HostIdentity: Entry] = [:]
  /// The permanent members; nil if this host is one of them.
  private var anchors: [PeerName]?
  /// The latest mesh UID of each host, including this one. Farewells are bound to these.
  private(set) var uids: [PeerName: UInt64] = [:]

  var names: Set<PeerName> { Set(entries.keys.map(\.name)) }

  mutating func track(_ enrolment: Enrolment, at now: Duration) {
    let hosts: Set<HostIdentity> = enrolment.otherEphemeralHosts
    entries = hosts.reduce(into: [:]) { $0[$1] = entries[$1] ?? Entry(start: now) }
    anchors =
      enrolment.host.kind == .permanent ? nil : enrolment.roster.permanentMembers.map(\.name)
  }

  /// Keeps the time served across the loss of a permanent member. Otherwise, a link that fails once
  /// in each term would keep dead hosts listed for ever.
  mutating func track(_ change: PresenceChange, at now: Duration) {
    let hasLostAnchor: Bool = anchors?.contains(where: change.lost.contains) == true
    for (host, entry) in entries where hasLostAnchor || entry.served > .zero {
      if change.table.isPresent(host.name) {
        entries[host]?.served = .zero
      } else if hasLostAnchor, let tenure: Tenure = host.tenure,
        let rest: Duration = remainingTerm(of: host, in: change.previous, at: now)
      {
        entries[host]?.served = .seconds(tenure.seconds) - rest
        entries[host]?.start = now
      }
    }
  }

  /// Keeps the UIDs of absent hosts, because a farewell may arrive after its sender has left.
  mutating func setUIDs(_ current: [PeerName: UInt64]) {
    let former: [PeerName: UInt64] = uids
    uids = current
    for host in entries.keys where current[host.name] == nil { uids[host.name] = former[host.name] }
  }

  /// Nil withdraws a farewell.
  mutating func setFarewell(of host: HostIdentity, at time: Duration?) {
    entries[host]?.farewell = time
  }

  private func isLeaving(_ entry: Entry, at now: Duration) -> Bool {
    entry.farewell.map { now - $0 <= Self.farewellTimeout } ?? false
  }

  /// Returns the other hosts whose records may be passed on.
  func living(in presence: PresenceTable, at now: Duration) -> [HostIdentity] {
    entries.filter { presence.isPresent($0.name) && !isLeaving($1, at: now) }.map(\.key)
  }

  func due(in presence: PresenceTable, at now: Duration) -> [HostIdentity: RetirementCause] {
    var due: [HostIdentity: RetirementCause] = [:]
    for (host, entry) in entries where presence.state(of: host.name) != .connected {
      if isLeaving(entry, at: now) {
        due[host] = .departed
      } else if remainingTerm(of: host, in: presence, at: now) == .zero {
        due[host] = .absent
      }
    }
    return due
  }

  /// Returns nil while the term does not run. It does not on a host that is cut off from all
  /// permanent members, or else both sides of a partition would retire each other.
  func remainingTerm(
    of host: HostIdentity, in presence: PresenceTable, at now: Duration
  ) -> Duration? {
    guard let entry: Entry = entries[host], let tenure: Tenure = host.tenure,
      !presence.isPresent(host.name)
    else { return nil }
    var elapsed: Duration = now - entry.start
    if !presence.isRetired(host.name) {
      elapsed = min(elapsed, presence.age(of: host.name, at: now))
    }
    if let reached: [PeerName] = anchors?.filter(presence.connected.contains) {
      guard let longest = reached.map({ presence.age(of: $0, at: now) }).max() else { return nil }
      elapsed = min(elapsed, longest)
    }
    return max(.zero, .seconds(tenure.seconds) - entry.served - elapsed)
  }
}

extension Enrolment {
  /// Omits this host under any of its tickets.
  var otherEphemeralHosts: Set<HostIdentity> {
    roster.ephemeralHosts.filter { $0.handshakeKey != host.handshakeKey || $0.name != host.name }
  }

  func isPermanent(_ peer: PeerName) -> Bool {
    roster.members(named: peer).contains { $0.kind == .permanent }
  }
}
