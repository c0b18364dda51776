// SPDX-License-Identifier: Apache-2.0

internal import Membership
internal import Mesh
internal import MeshAPI

extension Enrolment {
  func report(refusal: PeerRefusal?, now: Int) -> MembershipReport {
    var report = MembershipReport(
      cluster: fingerprint(of: roster.cluster), state: state(refusal: refusal),
      members: roster.members.count, refusal: refusal?.reason)
    let ephemeralCount: Int = roster.members.count(where: \.isEphemeral)
    if ephemeralCount > 0 { report.ephemeral = ephemeralCount }
    report.termSeconds = host.tenure.map { UInt64($0.seconds) }
    var expiries: [String: UInt64] = [:]
    for ticket in roster.tickets where ticket.terms.isReusable {
      // A group cannot grow without its token, so that expiry matters until a withdrawal.
      guard roster.state(of: ticket, now: ticket.terms.term == nil ? now : 0) == .open else {
        continue
      }
      expiries[ticket.id] = ticket.terms.expiry.map { UInt64(clamping: $0 - now) }
    }
    if !expiries.isEmpty { report.invitationSecondsLeft = expiries }
    if let refusal {
      let isNameTaken: Bool = Refusal.Cause(rawValue: refusal.code) == .nameTaken
      report.refusalCode = isNameTaken ? .nameTaken : .forbidden
    }
    return report
  }

  func state(refusal: PeerRefusal?) -> MembershipReport.State {
    if roster.isRemoved(host) || refusal?.code == Refusal.Cause.removed.rawValue {
      return .removed
    }
    return isMember && (hasJoined || refusal == nil) ? .member : .joining
  }

  /// Describes the next step of a migration to keys.
  func migrationStep(in mesh: MeshReport) -> String {
    let names: [String] = mesh.peers.filter { roster.members(named: $0.name).isEmpty }
      .map(\.nickname).sorted()
    let state: String =
      mesh.acceptsPassword ? "the password is still accepted" : "any host can still connect"
    guard !names.isEmpty else {
      return "\(state), and every reachable host has a key: run 'weft require-keys' on each host"
    }
    let more: String = names.count > 8 ? " and \(names.count - 8) more" : ""
    return "\(state): run 'weft join' on \(names.prefix(8).joined(separator: ", "))\(more)"
  }

  func problems(refusal: PeerRefusal?) -> [Problem] {
    let remedy: String =
      "run 'weft join --force' with a new token from 'weft invite'"
      + (hasJoined ? "" : ", or put one into mesh.token_file and restart weftd")
    if state(refusal: refusal) == .removed {
      return [Problem(.hostRemoved, "this host was removed from the cluster: to return, \(remedy)")]
    }
    if let refusal {
      let remedy: String =
        remedy + (hasJoined && host.isEphemeral ? ", or put one into mesh.token_file" : "")
      let needsToken: Bool = Refusal.remedy(for: Refusal.Cause(rawValue: refusal.code)) != nil
      return [
        Problem(
          .hostRefused,
          "the cluster refuses this host: \(refusal.reason)" + (needsToken ? "; \(remedy)" : ""))
      ]
    }
    guard isMember else {
      return [
        Problem(
          .hostNotAdmitted, "no member has admitted this host yet: see 'weft status connections'")
      ]
    }
    return roster.problems
  }

  func hostReports(in mesh: MeshReport, called nickname: (HostIdentity) -> String) -> [HostReport] {
    let nicknames = Dictionary(mesh.peers.map { ($0.name, $0.nickname) }) { first, _ in first }
    let addresses = Dictionary(contacts.map { ($0.name, $0.address) }) { first, _ in first }
    let holder: HostIdentity? = roster.rootHolder
    var reports: [HostReport] = roster.hosts.map { one in
      let admitted: HostReport.State = one.isLimited ? .limited : .member
      let state: HostReport.State =
        roster.isMember(one) ? admitted : roster.isRemoved(one) ? .removed : .void
      var report = HostReport(id: one.id, name: one.name, nickname: nickname(one), state: state)
      (report.isLocal, report.holdsRoot) = (one == host, one == holder)
      report.termSeconds = one.tenure.map { UInt64($0.seconds) }
      return report
    }
    let translated = Set(mesh.connections.filter(\.isBehindNAT).compactMap(\.peer))
    let certified = Set(reports.map(\.name))
    for (name, nickname) in nicknames where !certified.contains(name) {
      var report = HostReport(id: nil, name: name, nickname: nickname, state: .withoutKey)
      report.isLocal = name == host.name
      reports.append(report)
    }
    for (index, report) in reports.enumerated()
    where [.member, .limited, .withoutKey].contains(report.state) {
      reports[index].isReachable = nicknames[report.name] != nil
      reports[index].address = addresses[report.name]
      if translated.contains(report.name) { reports[index].isBehindNAT = true }
      reports[index].protection = mesh.protection[report.name]?.frames.rawValue
    }
    return reports.sorted { ($0.nickname, $0.id ?? "") < ($1.nickname, $1.id ?? "") }
  }
}

extension Roster {
  fileprivate var problems: [Problem] {
    func list(_ hosts: [HostIdentity]) -> String {
      hosts.map { "\($0.nickname) (ID \($0.id))" }.sorted().joined(separator: " and ")
    }
    var problems: [Problem] = []
    for ticket in tickets where !ticket.terms.isReusable {
      let users: [HostIdentity] = users(of: ticket).filter(isMember)
      guard users.count > 1 else { continue }
      problems.append(
        Problem(
          .invitationReused,
          "invitation \(ticket.id) is for one host, but \(list(users)) have used it: run "
            + "'weft remove ID' for the host that you did not invite"))
    }
    for name in Set(members.map(\.name)) where members(named: name).count > 1 {
      problems.append(
        Problem(
          .memberDuplicated,
          "\(list(members(named: name))) have the same peer name \(name): run 'weft remove ID' for "
            + "one of these hosts"))
    }
    if hasSeenFork {
      problems.append(
        Problem(
          .rootKeyForked,
          "a replaced root key has signed a second replacement: run 'weft join --force' on the "
            + "hosts that 'weft hosts' shows as not in sync, and then 'weft root replace'"))
    }
    for host in removedLate {
      problems.append(
        Problem(
          .removalUnconfirmed,
          "\(list([host])) was removed with a root key that another host has replaced meanwhile, "
            + "and stays out: confirm that with the new key and 'weft remove \(host.id)'"))
    }
    if isFull {
      problems.append(
        Problem(.rosterFull, "no more hosts can join: run 'weft root replace' to make room"))
    }
    return problems.sorted()
  }

  /// Omits the ticket with which `weft init` certified the first host.
  func invitationReports(
    now: Int, called nickname: (HostIdentity) -> String, isPresent: (HostIdentity) -> Bool
  ) -> [InvitationReport] {
    tickets.filter { !$0.terms.isFounding || $0.terms.isReusable }.map {
      ticket -> InvitationReport in
      var report = InvitationReport(
        id: ticket.id, state: state(of: ticket, now: now).rawValue, expires: ticket.terms.expiry,
        reusable: ticket.terms.isReusable, note: ticket.terms.note,
        hosts: users(of: ticket).map(nickname).sorted())
      report.limited = ticket.terms.limit?.nickname
      report.termSeconds = ticket.terms.term.map { UInt64($0) }
      if state(of: ticket, now: now) == .open {
        report.stranded = pinnedMembers(of: ticket).map { !$0.contains(where: isPresent) }
      }
      return report
    }.sorted { ($0.expires ?? .max, $0.id) < ($1.expires ?? .max, $1.id) }
  }
}
