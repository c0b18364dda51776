// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Membership
internal import MeshAPI

/// Executes one `KeyTask`.
struct KeyTaskRunner {
  private let task: KeyTask
  private var result = KeyTask.Result()
  private var random = SystemRandomNumberGenerator()

  static func run(_ task: KeyTask) -> KeyTask.Result {
    var runner = KeyTaskRunner(task: task)
    do { try runner.execute() } catch {
      (runner.result.error, runner.result.isTruncated) = (error.description, error.isTruncated)
    }
    return runner.result
  }

  private mutating func execute() throws(MembershipError) {
    switch task.operation {
    case .createRoot:
      let root = RootKey(settings: ClusterSettings(task.settings), random: &random)
      result.rootKey = root.text
      describe(root.invite(Ticket.Terms(isFounding: true), random: &random))
    case .readToken: describe(try Token(text: Array(task.secret)))
    case .readMembership:
      let kind: HostKind? = Enrolment.kind(file: Array(task.secret))
      (result.isLimited, result.isEphemeral) = (kind == .limited, kind == .ephemeral)
    case .checkRoot: result.rootKey = try open().root.text
    case .invite: try invite()
    case .withdraw:
      let (root, roster) = try open()
      let tickets: [Ticket] = roster.tickets.filter { task.ids.contains($0.id) }
      publish(tickets.flatMap { root.withdraw($0, in: roster) }, in: roster)
    case .remove:
      let (root, roster) = try open()
      publish(root.remove(hosts(in: roster), from: roster), in: roster)
    case .replaceRoot:
      let (root, roster) = try open()
      let (next, change) = root.replace(
        in: roster, removing: hosts(in: roster),
        holder: roster.members.first { $0.id == task.holder },
        keepsLateRemovals: task.keepsLateRemovals == true, random: &random)
      result.rootKey = next.text
      publish(change, in: roster)
    }
  }

  /// Without a running member, the roster is empty.
  private func open() throws(MembershipError) -> (root: RootKey, roster: Roster) {
    let root = try RootKey(text: Array(task.secret))
    guard let records = task.roster?.records else {
      return (root, Roster(RecordBundle(cluster: root.cluster, records: [])))
    }
    let roster = Roster(try RecordBundle(bytes: Array(records)))
    try root.check(against: roster)
    return (root, roster)
  }

  private func hosts(in roster: Roster) -> Set<HostIdentity> {
    roster.hosts.filter { task.ids.contains($0.id) }
  }

  private mutating func invite() throws(MembershipError) {
    let (root, roster) = try open()
    let wanted: KeyTask.Invitation = task.invitation
    let contacts: [Contact] = zip(task.ids, wanted.addresses).map { id, address in
      Contact(roster.members.first { $0.id == id }, address: address)
    }
    var terms = Ticket.Terms(
      expiry: wanted.expiry, isReusable: wanted.isReusable, isFounding: wanted.isFounding,
      note: wanted.note, term: wanted.term)
    var replaced: [Ticket] = []
    if let name: String = wanted.limited {
      terms = RootKey.terms(
        limiting: name, expiry: wanted.expiry, note: wanted.note, in: roster, random: &random)
      // Only one host may get the name.
      replaced = roster.tickets.filter {
        $0.terms.limit?.nickname == name && roster.state(of: $0, now: 0) == .open
      }
    }
    let token: Token = root.invite(
      terms, settings: task.roster.map { ClusterSettings($0.settings) }, contacts: contacts,
      random: &random)
    describe(token)
    if wanted.isReusable, !task.ids.isEmpty, !task.ids.contains("") {
      let pins: SignedRecord = root.pin(token.ticket, to: Array(hosts(in: roster)))
      result.pins = Data(RecordBundle(cluster: roster.cluster, records: [pins]).bytes)
    }
    publish(
      token.roster.bundle.records + replaced.flatMap { root.withdraw($0, in: roster) }, in: roster)
  }

  private mutating func describe(_ token: Token) {
    result.token = token.text
    result.cluster = fingerprint(of: token.roster.cluster)
    result.settings = token.settings.values
    result.invitationID = token.ticket.id
    result.isLimited = token.ticket.terms.limit != nil
    result.isEphemeral = token.ticket.terms.term != nil
    result.invitation.expiry = token.ticket.terms.expiry
    result.invitation.addresses = token.contacts.map(\.address)
    result.records = Data(token.roster.bundle.bytes)
  }

  private mutating func publish(_ change: RootKey.Change, in roster: Roster) {
    result.recertified = change.recertified.map(\.id)
    publish(change.records, in: roster)
  }

  private mutating func publish(_ records: [SignedRecord], in roster: Roster) {
    result.records = Data(RecordBundle(cluster: roster.cluster, records: records).bytes)
  }
}
