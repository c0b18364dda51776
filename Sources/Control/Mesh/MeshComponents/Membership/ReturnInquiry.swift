// SPDX-License-Identifier: Apache-2.0

import Components
import Inet
import Membership
import Mesh
import Presence

/// Asks the permanent members about ephemeral hosts whose retirement this host may have missed.
///
/// A host in doubt keeps its sessions, so that a restart costs no traffic. But its records are not
/// passed on, because they would readmit it without a look at its ticket.
struct ReturnInquiry {
  /// How long a permanent host waits for an answer before it trusts its own roster.
  private static let answerTimeout: Duration = .seconds(30)
  /// How long other members have to clear a host that one has barred.
  private static let objectionTimeout: Duration = .seconds(1)
  /// Exceeds `answerTimeout`, for which a member may withhold a running host's records.
  private static let learningSeconds: Int = 60

  private struct Doubt {
    var barred: Duration?
  }

  private var doubts: [HostIdentity: Doubt] = [:]
  /// On a permanent host, the others at its start. Later ones may know only what it has told them.
  private var witnesses: Set<PeerName>?
  /// The ticks since the start.
  private var seconds: Int = 0
  /// The hosts that this host has retired within `learningSeconds` of its start.
  private var retiredEarly: Set<PeerName> = []

  /// Doubts all stored hosts. A limited host passes no records on, and needs no doubts.
  init(_ enrolment: Enrolment?) {
    guard let enrolment, !enrolment.host.isLimited else { return }
    if enrolment.host.kind == .permanent {
      witnesses = Set(enrolment.roster.permanentMembers.subtracting([enrolment.host]).map(\.name))
    }
    if witnesses?.isEmpty != true { doubt(enrolment.otherEphemeralHosts) }
  }

  func isInDoubt(_ host: HostIdentity) -> Bool { doubts[host] != nil }

  mutating func doubt(_ hosts: some Sequence<HostIdentity>) {
    for host in hosts { doubts[host] = Doubt() }
  }

  /// An ephemeral host may count a term more slowly than the permanent ones, or not at all.
  mutating func track(_ change: PresenceChange, _ enrolment: Enrolment) {
    if seconds < Self.learningSeconds { retiredEarly.formUnion(change.retired) }
    guard enrolment.host.isEphemeral else { return }
    doubt(change.forgotten.flatMap(enrolment.roster.members(named:)).filter(\.isEphemeral))
    if change.lost.contains(where: enrolment.isPermanent),
      !change.table.connected.contains(where: enrolment.isPermanent)
    {
      doubt(enrolment.otherEphemeralHosts)
    }
  }

  private func isWitness(_ peer: PeerName, _ enrolment: Enrolment) -> Bool {
    enrolment.isPermanent(peer) && witnesses?.contains(peer) != false
  }

  /// Call each second. Returns whether any doubt has ended.
  mutating func ask(
    _ enrolment: Enrolment, in presence: PresenceTable, at now: Duration,
    _ outbox: inout EventOutbox
  ) -> Bool {
    seconds += 1
    let count: Int = doubts.count
    doubts = doubts.filter { host, doubt in
      let isOverdue: Bool =
        witnesses != nil && doubt.barred == nil && presence.connected.contains(host.name)
        && presence.age(of: host.name, at: now) >= Self.answerTimeout
      return enrolment.roster.isMember(host) && !isOverdue
    }
    let hosts: [HostIdentity] = doubts.keys.filter { presence.connected.contains($0.name) }
      .sorted { $0.name < $1.name }
    for peer in hosts.isEmpty ? [] : presence.connected.sorted() where isWitness(peer, enrolment) {
      outbox.send(.inquiry(hosts), to: .peer(peer))
    }
    return doubts.count < count
  }

  /// Whether an unlisted host may have joined while this one was down, and still be in its term.
  /// `delay` is how many seconds the news of that host may have taken.
  func mayHaveMissed(_ host: HostIdentity, delay: Int = 0) -> Bool {
    seconds < max(host.tenure?.seconds ?? 0, Self.learningSeconds) + delay
      && !retiredEarly.contains(host.name)
  }

  /// Leaves out the hosts with an ended ticket that this host doubts too, or may have missed.
  func ruling(on hosts: [HostIdentity], _ enrolment: Enrolment, unixTime: Int) -> RosterMessage {
    var (cleared, barred): ([HostIdentity], [HostIdentity]) = ([], [])
    for host in hosts {
      let isListed: Bool = enrolment.roster.isMember(host)
      if isListed && !isInDoubt(host) || enrolment.hasOpenTicket(host, now: unixTime) {
        cleared.append(host)
      } else if !isListed, !mayHaveMissed(host) {
        barred.append(host)
      }
    }
    return .ruling(cleared: cleared, barred: barred)
  }

  /// Returns the hosts that are no longer in doubt. Nobody can bar a host with an open ticket.
  mutating func receive(
    cleared: [HostIdentity], barred: [HostIdentity], from peer: PeerName, _ enrolment: Enrolment,
    at now: Duration, unixTime: Int
  ) -> [HostIdentity] {
    guard isWitness(peer, enrolment) else { return [] }
    for host in barred
    where doubts[host]?.barred == nil && !enrolment.hasOpenTicket(host, now: unixTime) {
      doubts[host]?.barred = now
    }
    return cleared.filter { doubts.removeValue(forKey: $0) != nil }
  }

  /// Returns the hosts to retire, once.
  mutating func takeBarred(at now: Duration) -> [HostIdentity] {
    let due = doubts.filter { now - ($1.barred ?? now) >= Self.objectionTimeout }
    for host in due.keys { doubts[host] = nil }
    return Array(due.keys)
  }
}
