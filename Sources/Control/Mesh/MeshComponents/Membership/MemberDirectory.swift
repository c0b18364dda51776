// SPDX-License-Identifier: Apache-2.0

import Components
import Inet
import Membership
import Mesh
import MeshAPI
import Presence

/// Finds and describes members by their current nicknames.
struct MemberDirectory {
  /// How long a member may be unreachable before that is a problem.
  private static let absenceMax: Duration = .seconds(600)

  /// A certificate has the nickname at the time of joining.
  private var nicknames: [PeerName: String] = [:]

  mutating func learn(_ peers: [PeerReference], in roster: Roster) {
    for peer in peers where !peer.nickname.isEmpty {
      guard let first: HostIdentity = roster.members(named: peer.name).first else { continue }
      nicknames[peer.name] = first.nickname == peer.nickname ? nil : peer.nickname
    }
  }

  mutating func forget(_ peers: Set<PeerName>) {
    for peer in peers { nicknames[peer] = nil }
  }

  func nickname(of host: HostIdentity, in roster: Roster) -> String {
    guard !host.isLimited else { return host.nickname }
    // A name can pass to another host after a removal.
    let hosts: [HostIdentity] = roster.members(named: host.name)
    return (hosts.isEmpty || hosts == [host] ? nicknames[host.name] : nil) ?? host.nickname
  }

  func absentEphemeralHost(
    called text: String, _ enrolment: Enrolment, in presence: PresenceTable
  ) -> PeerName? {
    let hosts: [HostIdentity] = enrolment.roster.members.filter {
      $0.name != enrolment.host.name && !presence.isPresent($0.name)
        && nickname(of: $0, in: enrolment.roster) == text
    }
    return hosts.count == 1 && hosts[0].isEphemeral ? hosts[0].name : nil
  }

  func hosts(
    of enrolment: Enrolment, _ mesh: MeshReport, _ retirements: RetirementSchedule,
    in presence: PresenceTable, at now: Duration
  ) -> [HostReport] {
    enrolment.hostReports(in: mesh) { nickname(of: $0, in: enrolment.roster) }.map { host in
      guard host.isAdmitted else { return host }
      var host: HostReport = host
      if !host.isReachable, presence.wasConnected(host.name) {
        host.lastContactSeconds = UInt64(
          presence.absence(of: host.name, at: now).components.seconds)
      }
      host.retiresInSeconds = enrolment.roster.members(named: host.name).first
        .flatMap { retirements.remainingTerm(of: $0, in: presence, at: now) }
        .map { UInt64($0.components.seconds) }
      return host
    }
  }

  func invitations(
    of enrolment: Enrolment, in presence: PresenceTable, now: Int
  ) -> [InvitationReport] {
    enrolment.roster.invitationReports(
      now: now, called: { nickname(of: $0, in: enrolment.roster) },
      isPresent: { $0.name == enrolment.host.name || presence.isPresent($0.name) })
  }

  func absenceProblem(
    _ enrolment: Enrolment, in presence: PresenceTable, at now: Duration
  ) -> String? {
    guard enrolment.isMember else { return nil }
    let own: HostIdentity = enrolment.host
    let absent: Set<HostIdentity> = enrolment.roster.members.filter {
      ($0.kind == .permanent || $0.isLimited && !own.isLimited) && $0.name != own.name
        && presence.absence(of: $0.name, at: now) >= Self.absenceMax
    }
    return absent.map { nickname(of: $0, in: enrolment.roster) }.sorted().abridged.map {
      "members have been unreachable for more than 10 minutes: \($0); start Weft there and check "
        + "the network, or run 'weft remove' for a host that is gone"
    }
  }
}
